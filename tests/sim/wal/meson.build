# The log alone, on the simulated disk (docs/internals/testing.md).
ringbus_sim_wal = executable('ringbus_sim_wal', 'run.c', 'model.c',
  dependencies: [sim_common, optimised_rigs, lib_storage])
