# One JetStream over gateways and leaf node links (tests/sim/README.md).
ringbus_sim_wide = executable('ringbus_sim_wide', 'main.c', 'run.c', 'sites.c', 'client.c',
  include_directories: include_directories('..'), dependencies: [rig['sweep'], rig['seed'], rig['node'], system_libraries])
