# Whole servers at the limits of disk and memory (tests/sim/README.md).
ringbus_sim_limits = executable('ringbus_sim_limits', 'run.c', 'servers.c', 'growth.c', dependencies: simulated_nodes)
