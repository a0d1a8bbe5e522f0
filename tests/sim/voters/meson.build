# Groups of several members over real logs (docs/internals/raft.md).
voters_world = declare_dependency(include_directories: include_directories('.'), dependencies: js_rigs,
  link_with: static_library('votersworld', 'group.c', 'home.c', 'hurt.c', 'promises.c', dependencies: js_rigs))
ringbus_sim_voters = executable('ringbus_sim_voters', 'run.c', dependencies: voters_world)
