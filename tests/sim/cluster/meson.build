# Clusters of nodes (docs/internals/testing.md).
cluster_world = static_library('clusterworld', 'run.c', 'pool.c', 'messages.c', 'check.c', 'replication.c', dependencies: simulated_nodes)
ringbus_sim_cluster = executable('ringbus_sim_cluster', 'routes.c', 'interest.c', link_with: cluster_world, dependencies: simulated_nodes)
