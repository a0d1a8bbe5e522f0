# Two replicas of a stream, fed one log (docs/internals/testing.md).
ringbus_sim_replica = executable('ringbus_sim_replica', 'run.c', 'replica.c', 'digest.c', 'ask.c', 'hear.c',
  dependencies: js_rigs)
