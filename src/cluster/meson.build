lib_cluster_static = static_library('rbcluster',
  'cert.c', 'claim.c', 'cluster.c', 'compress.c', 'dedicated.c', 'dial.c', 'greet.c', 'interest.c', 'lane_conn.c', 'lane_dial.c',
  'lane_frame.c', 'lane_login.c', 'lanes.c', 'led.c', 'lookup.c', 'members.c', 'move.c', 'origins.c', 'permits.c', 'reach.c', 'renew.c', 'report.c', 'route.c',
  'targets.c', 'urls.c',
  include_directories: [inc_public, inc_base, inc_proto, inc_auth, inc_tls, inc_core, inc_cluster],
  dependencies: [lib_core, lib_proto, lib_auth, lib_tls, lib_base, dep_threads])
lib_cluster = declare_dependency(link_with: lib_cluster_static, include_directories: [inc_public, inc_cluster],
  dependencies: [lib_core, lib_proto, lib_auth, lib_tls, lib_base, dep_threads])
