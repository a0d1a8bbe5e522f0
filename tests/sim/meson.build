# Whole nodes in virtual time: a seed is a test case (docs/testing.md).
ringbus_sim = executable('ringbus_sim',
  'main.c', 'cluster.c', 'wire.c', 'client.c', 'client_hear.c', 'workload.c', 'checker.c', 'interest.c',
  'acct_model.c', 'acct_policy.c', 'acct_client.c', 'acct_hear.c', 'acct_answer.c', 'acct_check.c', 'acct_plan.c', 'acct_run.c',
  dependencies: [lib_server, lib_transport, lib_core, lib_base])

subdir('wal')
subdir('store')
subdir('js')
subdir('cluster')
subdir('links')
subdir('raft')
subdir('voters')
subdir('replica')
subdir('streams')
subdir('meta')
subdir('system')
subdir('wide')
