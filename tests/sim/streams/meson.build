# Homes of several servers, each a whole JetStream, with replicas of one stream (docs/internals/testing.md).
ringbus_sim_streams = executable('ringbus_sim_streams', 'run.c', 'home.c', 'workload.c', 'noise.c', 'check.c', 'decide.c', 'bodies.c', 'erase.c',
  '../replica/digest.c', include_directories: include_directories('..', '../replica'), dependencies: js_rigs)
