# Clusters of nodes (docs/testing.md).
cluster_world = static_library('clusterworld', 'run.c', 'pool.c', 'messages.c', 'check.c', 'replication.c', dependencies: system_libraries)
ringbus_sim_cluster = executable('ringbus_sim_cluster', 'routes.c', 'interest.c', link_with: cluster_world, dependencies: system_libraries)
