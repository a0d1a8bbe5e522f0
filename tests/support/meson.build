# Programs that tests call.
nkey_tool = executable('nkey_tool', 'nkey_tool.c', include_directories: [inc_public], dependencies: [lib_auth])
executable('without_uring', 'without_uring.c')
if get_option('sanitizers') == 'none'
  shared_module('stalls', 'stalls.c')
endif
if dep_dpdk.found()
  executable('lossy_ringbus', 'lossy_ringbus.c', include_directories: [inc_public], dependencies: lib_server)
endif

# A message store in arrays, with the symbols of the real one. Whole, so that it comes before storage's.
lib_msgstore_model_static = static_library('msgstoremodel', 'msgstore_model.c', 'msgstore_model_messages.c', 'msgstore_model_stage.c',
  include_directories: [inc_public, inc_proto], dependencies: [lib_proto, lib_base])
lib_msgstore_model = declare_dependency(link_whole: lib_msgstore_model_static,
  include_directories: [inc_public, include_directories('.')], dependencies: [lib_proto, lib_base])

# JetStream of one shard by hand, over the model of the message store.
lib_js_rig_static = static_library('jsrig', 'js_rig.c', c_args: '-DRB_MSGSTORE_MODEL',
  include_directories: [inc_public, inc_base, inc_core, inc_js, inc_storage],
  dependencies: [lib_msgstore_model, lib_js, lib_core, lib_storage, lib_base])
lib_js_rig = declare_dependency(link_with: lib_js_rig_static,
  include_directories: [inc_public, inc_base, inc_core, inc_js, inc_storage, include_directories('.')],
  dependencies: [lib_msgstore_model, lib_js, lib_core, lib_storage, lib_base])

# The same over the real store.
lib_js_rig_real_static = static_library('jsrigreal', 'js_rig.c',
  include_directories: [inc_public, inc_base, inc_core, inc_js, inc_storage],
  dependencies: [lib_js, lib_core, lib_storage, lib_base])
lib_js_rig_real = declare_dependency(link_with: lib_js_rig_real_static,
  include_directories: [inc_public, inc_base, inc_core, inc_js, inc_storage, include_directories('.')],
  dependencies: [lib_js, lib_core, lib_storage, lib_base])

# Homes of several servers with groups of several members, for their simulator and tests.
voters_world = declare_dependency(
  sources: files('disk_copy.c', '../sim/seed.c', '../sim/voters/group.c', '../sim/voters/home.c', '../sim/voters/hurt.c', '../sim/voters/lanes.c'),
  include_directories: include_directories('.', '../sim', '../sim/voters'), dependencies: [lib_js, lib_raft, lib_storage])

# Several servers of a cluster, each with a whole JetStream, in one thread.
servers_rig_static = static_library('serversrig', '../sim/seed.c', 'js_lanes.c', 'servers_rig.c',
  include_directories: include_directories('../sim'), dependencies: lib_js_rig_real)
servers_rig = declare_dependency(link_with: servers_rig_static,
  include_directories: include_directories('../sim'), dependencies: lib_js_rig_real)
