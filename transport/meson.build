subdir('dpdk')
libraries += {'transport': {
  'uses': ['base'],
  'dependencies': [dep_dpdk],
  'link_with': dpdk_objects,
  'sources': dpdk_sources,
  'rooms': {
    '.': ['outgoing.c', 'slot.c', 'socket.c', 'unix.c'],
    'uring': ['bufring.c', 'bulk.c', 'conn.c', 'listen.c', 'trim.c', 'uring.c'],
    'epoll': ['conn.c', 'epoll.c', 'listen.c'],
    'pipe': ['pipe.c', 'ring.c', 'shard.c'],
    'mux': ['mux.c'],
  },
}}
