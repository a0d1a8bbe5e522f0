libraries += {'src/json': {
  'uses': ['base'],
  'dependencies': [dep_jansson],
  'rooms': {
    '.': ['doc.c', 'doc_read.c', 'doc_walk.c', 'doc_write.c', 'syntax.c', 'tree.c', 'write.c'],
  },
}}
