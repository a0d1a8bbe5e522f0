# Message stores alone, on the simulated disk (docs/internals/testing.md).
ringbus_sim_store = executable('ringbus_sim_store', 'run.c', 'run_calls.c', 'run_open.c', 'run_view.c', 'run_pin.c', 'run_mend.c', 'run_wipe.c', 'run_remote.c',
  'model.c',
  dependencies: [sim_common, optimised_rigs, lib_storage])
