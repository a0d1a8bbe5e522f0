# One JetStream over gateways and leaf node links (tests/sim/README.md).
ringbus_sim_wide = executable('ringbus_sim_wide', 'run.c', 'sites.c', 'workload.c',
  dependencies: simulated_nodes)
