# Message stores alone, on the simulated disk (docs/testing.md).
ringbus_sim_store = executable('ringbus_sim_store', 'main.c', '../sweep.c', '../seed.c', 'run.c', 'run_calls.c', 'run_open.c', 'run_view.c', 'run_mend.c', 'run_wipe.c', 'model.c', '../../support/store_rig.c',
  include_directories: include_directories('..', '../../support'), dependencies: lib_storage)
