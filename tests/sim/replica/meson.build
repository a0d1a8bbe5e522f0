# Two replicas of a stream, fed one log (docs/testing.md).
ringbus_sim_replica = executable('ringbus_sim_replica', 'main.c', 'run.c', 'replica.c', 'digest.c', 'ask.c', 'hear.c',
  include_directories: include_directories('..'), dependencies: [rig['sweep'], rig['seed'], lib_js_rig_real])
