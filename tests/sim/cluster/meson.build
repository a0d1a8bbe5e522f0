# Clusters of nodes (docs/testing.md).
ringbus_sim_cluster = executable('ringbus_sim_cluster', 'main.c', 'run.c', 'routes.c', 'pool.c', 'interest.c', 'messages.c', 'check.c', 'replication.c',
  c_args: '-DSIMULATOR="ringbus_sim_cluster"', dependencies: system_libraries)
