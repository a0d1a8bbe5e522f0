lib_jwt_static = static_library('rbjwt',
  'account.c', 'admit.c', 'callout.c', 'link.c', 'mappings.c', 'reader.c', 'rules.c', 'shares.c', 'template.c', 'token.c',
  'trust.c', 'user.c',
  include_directories: [inc_public, inc_base, inc_proto, inc_auth, inc_jwt],
  dependencies: [lib_auth, lib_proto, lib_base, dep_jansson, dep_sodium])
lib_jwt = declare_dependency(link_with: lib_jwt_static, include_directories: [inc_public, inc_jwt],
  dependencies: [lib_auth, lib_proto, lib_base])
