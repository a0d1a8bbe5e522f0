# Slow receivers behind each kind of link, beside strangers (tests/sim/README.md).
ringbus_sim_neighbours = executable('ringbus_sim_neighbours', 'run.c', 'servers.c', dependencies: simulated_nodes)
