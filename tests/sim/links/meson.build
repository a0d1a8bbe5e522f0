# Clusters that are joined by gateways and leaf nodes (tests/sim/README.md).
ringbus_sim_links = executable('ringbus_sim_links', 'sites.c', 'interest.c', link_with: cluster_world, dependencies: simulated_nodes)
