# JetStream of one shard on the simulated disk (docs/internals/testing.md).
ringbus_sim_js = executable('ringbus_sim_js', 'run.c', 'model.c', 'ask.c', 'check.c',
  dependencies: js_rigs)
