# What the simulators share (tests/sim/README.md). A program links the libraries that the files it uses need.
inc_sim = include_directories('.', '..', '../..', '../../support')
sim_common = declare_dependency(include_directories: inc_sim, dependencies: sim_drivers, link_with: static_library('simcommon',
  'client.c', 'client_moves.c', 'disks.c', 'faults.c', 'hosts.c', 'js_hosts.c', 'js_lanes.c', 'node.c', 'seed.c', 'stream_moves.c', 'sweep.c',
  include_directories: [inc_sim, inc_public, inc_base, inc_json, inc_proto, inc_raft, inc_auth, inc_jwt, inc_tls, inc_core, inc_cluster,
                        inc_js, inc_mqtt, inc_server, inc_transport, inc_storage]))
