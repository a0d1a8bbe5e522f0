# Groups of several members over real logs (docs/internals/raft.md).
ringbus_sim_voters = executable('ringbus_sim_voters', 'main.c', 'run.c', dependencies: [rig['sweep'], voters_world])
