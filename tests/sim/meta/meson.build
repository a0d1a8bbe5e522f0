# Servers that found a cluster and agree on its streams (docs/testing.md).
ringbus_sim_meta = executable('ringbus_sim_meta', 'main.c', 'run.c', 'client.c', 'check.c', 'user.c', 'lister.c', 'returns.c',
  include_directories: include_directories('..'),
  dependencies: [rig['sweep'], rig['disk_copy'], servers_rig])
