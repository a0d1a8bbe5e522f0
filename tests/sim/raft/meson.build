# Consensus alone (docs/internals/raft.md).
ringbus_sim_raft = executable('ringbus_sim_raft', 'main.c', 'run.c', 'node.c', 'net.c', 'check.c',
  include_directories: include_directories('..', '../../support'), dependencies: [rig['sweep'], rig['seed'], rig['raft_owner'], lib_raft])

# Schedules for etcd's raft (tests/interop/etcd-raft). Time for elections never passes in them.
executable('ringbus_raft_schedule', 'schedule.c', '../../support/raft_owner.c', '../../support/raft_rig.c',
  include_directories: include_directories('..', '../../support'), c_args: '-DOWNER_ELECTION=1000000000', dependencies: [rig['seed'], lib_raft])
