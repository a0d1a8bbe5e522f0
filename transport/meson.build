subdir('dpdk')
lib_transport_static = static_library('rbtransport',
  'slot.c', 'socket.c', 'unix.c', 'outgoing.c', 'sim/cable.c', 'sim/lane.c', 'sim/link.c', 'sim/net.c', 'sim/sim.c',
  'uring/uring.c', 'uring/listen.c', 'uring/conn.c', 'uring/bufring.c', 'uring/bulk.c',
  'epoll/epoll.c', 'epoll/listen.c', 'epoll/conn.c',
  'pipe/ring.c', 'pipe/pipe.c', 'pipe/shard.c', 'mux/mux.c', dpdk_sources,
  include_directories: [inc_public, inc_base, inc_transport], dependencies: [lib_base, dep_uring, dep_threads])
lib_transport = declare_dependency(link_with: dpdk_objects + [lib_transport_static],
  include_directories: [inc_public, inc_transport], dependencies: [lib_base, dep_uring, dep_threads, dep_dpdk])
