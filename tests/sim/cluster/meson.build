# Clusters of nodes (docs/testing.md).
ringbus_sim_cluster = executable('ringbus_sim_cluster', 'main.c', 'run.c', 'routes.c', 'pool.c', 'interest.c', 'client.c', 'check.c', 'replication.c',
  c_args: '-DSIMULATOR="ringbus_sim_cluster"', include_directories: include_directories('..'), dependencies: [rig['sweep'], rig['seed'], rig['node'], lib_server, lib_transport, lib_core, lib_base])
