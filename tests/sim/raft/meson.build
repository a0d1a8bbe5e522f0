# Consensus alone (docs/internals/raft.md).
ringbus_sim_raft = executable('ringbus_sim_raft', 'run.c', 'node.c', 'net.c', 'check.c',
  dependencies: [sim_common, optimised_rigs, lib_raft])

# Schedules for etcd's raft (tests/interop/etcd-raft). Time for elections never passes in them.
executable('ringbus_raft_schedule', 'schedule.c', '../../support/raft_owner.c', '../../support/raft_rig.c',
  c_args: '-DOWNER_ELECTION=1000000000', dependencies: [sim_common, lib_raft])
