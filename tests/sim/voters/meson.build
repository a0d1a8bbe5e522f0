# Groups of several members over real logs (docs/internals/raft.md).
voters_libraries = [sim_common, rig['disk_copy'], lib_js, lib_core, lib_raft, lib_storage]
voters_world = declare_dependency(include_directories: include_directories('.'), dependencies: voters_libraries,
  link_with: static_library('votersworld', 'group.c', 'home.c', 'hurt.c', 'promises.c', dependencies: voters_libraries))
ringbus_sim_voters = executable('ringbus_sim_voters', 'run.c', dependencies: voters_world)
