libraries += {'src/raft': {
  'uses': ['base'],
  'rooms': {
    '.': ['elect.c', 'follow.c', 'lead.c', 'members.c', 'raft.c'],
  },
}}
