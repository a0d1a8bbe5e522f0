# Clusters that are joined by gateways and leaf nodes (tests/sim/README.md).
ringbus_sim_links = executable('ringbus_sim_links', 'sites.c', 'interest.c', '../cluster/main.c', '../cluster/run.c',
  '../cluster/pool.c', '../cluster/messages.c', '../cluster/check.c', '../cluster/replication.c',
  c_args: '-DSIMULATOR="ringbus_sim_links"', dependencies: system_libraries)
