# Servers that found a cluster and agree on its streams (docs/testing.md).
ringbus_sim_meta = executable('ringbus_sim_meta', 'main.c', '../sweep.c', 'run.c', 'client.c', 'check.c', 'user.c', '../../support/disk_copy.c',
  include_directories: include_directories('..'),
  dependencies: servers_rig)
