# The log alone, on the simulated disk (docs/testing.md).
ringbus_sim_wal = executable('ringbus_sim_wal', 'main.c', '../sweep.c', '../seed.c', 'run.c', 'model.c', '../../support/log_rig.c',
  include_directories: include_directories('..', '../../support'), dependencies: lib_storage)
