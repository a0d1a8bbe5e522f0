# The load generator knows nothing of the server but the wire. It uses src/tls, and the nkeys of src/auth.
executable('ringbus_load',
  'load/main.c', 'load/flow.c', 'load/background.c', 'load/cluster.c', 'load/latency.c', 'load/scale.c',
  'load/startup.c', 'load/storm.c', 'load/stream.c', 'load/variant.c', 'load/net.c', 'load/feed.c',
  'load/probe.c', 'load/js_link.c', 'load/js_flow.c', 'load/js_scale.c', 'load/waits.c',
  'load/cluster_scale.c', 'load/relay.c', 'load/cli.c', 'load/paced.c', 'load/js_heavy.c', 'load/hub.c', 'load/tenants.c',
  'load/mqtt.c', 'load/js_space.c',
  dependencies: [dep_threads, dep_zlib, lib_tls, lib_auth])

executable('ringbus_floor', 'floor.c')

if dep_dpdk.found()
  executable('ringbus_bypass', 'bypass/load.c', include_directories: inc_public, dependencies: lib_transport)
endif

fs = import('fs')
if fs.exists('micro/meson.build')
  subdir('micro')
endif
