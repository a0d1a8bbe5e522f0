# Servers that found a cluster and agree on its streams (docs/internals/testing.md).
ringbus_sim_meta = executable('ringbus_sim_meta', 'run.c', 'proposals.c', 'check.c', 'user.c', 'lister.c', 'returns.c',
  dependencies: js_rigs)
