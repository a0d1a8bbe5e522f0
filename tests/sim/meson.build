# Whole nodes in virtual time: a seed is a test case (docs/internals/testing.md).
ringbus_sim = executable('ringbus_sim',
  'node/run.c', 'node/turns.c', 'node/session.c', 'node/session_hear.c', 'node/workload.c', 'node/checker.c', 'node/interest.c',
  'node/acct_model.c', 'node/acct_policy.c', 'node/acct_session.c', 'node/acct_hear.c', 'node/acct_answer.c', 'node/acct_check.c',
  'node/acct_plan.c', 'node/acct_run.c', dependencies: simulated_nodes)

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
subdir('limits')
subdir('neighbours')
subdir('wide')
