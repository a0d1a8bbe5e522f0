libraries += {'src/jwt': {
  'uses': ['auth', 'proto'],
  'rooms': {
    '.': ['account.c', 'admit.c', 'callout.c', 'link.c', 'mappings.c', 'rates.c', 'reader.c', 'rules.c', 'shares.c', 'template.c', 'token.c',
      'trust.c', 'user.c'],
  },
}}
