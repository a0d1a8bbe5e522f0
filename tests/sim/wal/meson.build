# The log alone, on the simulated disk (docs/testing.md).
ringbus_sim_wal = executable('ringbus_sim_wal', 'main.c', 'run.c', 'model.c',
  include_directories: include_directories('..', '../../support'), dependencies: [rig['sweep'], rig['seed'], rig['log_rig'], lib_storage])
