lib_auth_static = static_library('rbauth', 'policy.c', 'auth.c', 'password.c', 'nkey.c', 'dn.c', 'tlsmap.c', 'creds.c', 'custom.c',
  include_directories: [inc_public, inc_base, inc_auth], dependencies: [lib_base, dep_crypto, dep_crypt, dep_sodium])
lib_auth = declare_dependency(link_with: lib_auth_static, include_directories: [inc_public, inc_auth],
  dependencies: [lib_base, dep_crypto, dep_crypt, dep_sodium])
