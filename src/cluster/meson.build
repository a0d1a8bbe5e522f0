lib_cluster_static = static_library('rbcluster',
  'link/cert.c', 'link/compress.c', 'link/dialer.c', 'link/endpoint.c', 'link/link.c', 'link/login.c', 'link/lookup.c',
  'link/message.c', 'link/opening.c',
  'members/dedicated.c', 'members/discovery.c', 'members/members.c', 'members/names.c', 'members/peers.c', 'members/renew.c',
  'route/conflict.c', 'route/dial.c', 'route/discover.c', 'route/handshake.c', 'route/info.c', 'route/interest.c',
  'route/messages.c', 'route/move.c', 'route/permissions.c', 'route/retire.c', 'route/route.c',
  'route/routes.c', 'route/urls.c',
  'replication/frame.c', 'replication/link.c', 'replication/outbound.c', 'replication/replicator.c',
  'cluster.c',
  include_directories: [inc_public, inc_base, inc_proto, inc_auth, inc_tls, inc_core, inc_cluster],
  dependencies: [lib_core, lib_proto, lib_auth, lib_tls, lib_base, dep_threads])
lib_cluster = declare_dependency(link_with: lib_cluster_static, include_directories: [inc_public, inc_cluster],
  dependencies: [lib_core, lib_proto, lib_auth, lib_tls, lib_base, dep_threads])
