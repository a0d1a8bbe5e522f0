libraries += {'src/auth': {
  'uses': ['base'],
  'dependencies': [dep_crypto, dep_crypt, dep_sodium],
  'rooms': {
    '.': ['auth.c', 'creds.c', 'custom.c', 'dn.c', 'mldsa.c', 'nkey.c', 'password.c', 'policy.c', 'tlsmap.c'],
  },
}}
