libraries += {'src/tls': {
  'uses': ['base'],
  'dependencies': [dep_ssl, dep_crypto],
  'rooms': {
    '.': ['chain.c', 'choose.c', 'context.c', 'dn.c', 'keys.c', 'names.c', 'peer.c', 'pem_text.c', 'record.c', 'renewal.c',
      'status.c', 'tls.c', 'verify.c'],
  },
}}
