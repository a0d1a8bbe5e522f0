lib_tls_static = static_library('rbtls', 'tls.c', 'context.c', 'choose.c', 'peer.c', 'dn.c', 'verify.c', 'names.c', 'pem_text.c',
  'record.c', 'keys.c', 'status.c', 'chain.c',
  include_directories: [inc_public, inc_base, inc_tls], dependencies: [lib_base, dep_ssl, dep_crypto])
lib_tls = declare_dependency(link_with: lib_tls_static, include_directories: [inc_public, inc_tls],
  dependencies: [lib_base, dep_ssl, dep_crypto])
