# Programs that tests call.
nkey_tool = executable('nkey_tool', 'nkey_tool.c', include_directories: [inc_public], dependencies: [lib_auth])
executable('without_uring', 'without_uring.c')
if get_option('sanitizers') == 'none'
  shared_module('stalls', 'stalls.c')
endif
if dep_dpdk.found()
  executable('lossy_ringbus', 'lossy_ringbus.c', include_directories: [inc_public], dependencies: lib_server)
endif

dep_cmocka = dependency('cmocka')
inc_support = include_directories('.')
# Under the sanitizers a test takes longer to optimise than to run.
quick_to_compile = get_option('sanitizers') == 'none' or get_option('fuzz') ? [] : ['optimization=0']

test_main = declare_dependency(include_directories: inc_support,
  link_with: static_library('test_main', 'test_main.c', dependencies: [dep_cmocka, lib_base]), dependencies: dep_cmocka)

# Files that several programs link, each compiled once: rig[NAME].
rig = {}
foreach path : [
  'auth_rig', 'cert_rig', 'cluster_rig', 'config_rig', 'consumer_rig', 'consumer_rig_calls', 'disk_copy', 'disk_suite',
  'docs_rig', 'fake_view', 'index_rig', 'js_lanes', 'js_worker', 'jwt_rig', 'log_rig', 'msgstore_rig', 'notes', 'old_archive',
  'pipe_client', 'pipe_rig', 'raft_owner', 'raft_rig', 'replication_rig', 'servers_ask', 'shards_rig', 'socket_suite',
  'socket_threads', 'socket_unix', 'store_rig', 'sublist_rig', 'suite_many', 'suite_rig', 'tls_pair', 'tls_rig',
  'transport_suite', 'wal_rig', 'wire_client', 'ws_rig', '../sim/seed', '../sim/sweep', '../sim/cluster/node',
]
  name = path.split('/')[-1]
  rig += {name: declare_dependency(include_directories: inc_support, link_whole: static_library('rig_' + name, path + '.c',
    c_args: '-DRB_SOURCE_DIR="' + meson.project_source_root() + '"', build_by_default: false, dependencies: dep_cmocka,
    include_directories: [inc_public, inc_base, inc_json, inc_proto, inc_raft, inc_auth, inc_jwt, inc_tls, inc_core, inc_cluster, inc_js,
                          inc_mqtt, inc_server, inc_transport, inc_storage, include_directories('../sim')]))}
endforeach

# JetStream of one shard by hand.
lib_js_rig_real_static = static_library('jsrigreal', 'js_rig.c',
  include_directories: [inc_public, inc_base, inc_json, inc_core, inc_js, inc_storage],
  dependencies: [lib_js, lib_core, lib_storage, lib_base])
lib_js_rig_real = declare_dependency(link_with: lib_js_rig_real_static,
  include_directories: [inc_public, inc_base, inc_json, inc_core, inc_js, inc_storage, include_directories('.')],
  dependencies: [lib_js, lib_core, lib_storage, lib_base])

# Homes of several servers with groups of several members, for their simulator and tests.
voters_world = declare_dependency(
  link_whole: static_library('votersworld', '../sim/voters/group.c', '../sim/voters/home.c', '../sim/voters/hurt.c', '../sim/voters/lanes.c',
    include_directories: include_directories('../sim'), dependencies: [lib_js, lib_raft, lib_storage]),
  include_directories: include_directories('../sim', '../sim/voters'),
  dependencies: [rig['disk_copy'], rig['seed'], lib_js, lib_raft, lib_storage])

# Several servers of a cluster, each with a whole JetStream, in one thread.
servers_rig = declare_dependency(
  link_with: static_library('serversrig', 'servers_rig.c', include_directories: include_directories('../sim'), dependencies: lib_js_rig_real),
  include_directories: include_directories('../sim'), dependencies: [rig['seed'], rig['js_lanes'], lib_js_rig_real])

# The calls that consumer_rig_calls.c takes.
consumer_wraps = declare_dependency(link_args: '-Wl,--wrap=' + ',--wrap='.join([
  'rb_js_stream_propose', 'rb_js_stream_go_on', 'rb_js_stream_go_offline', 'rb_js_defer', 'rb_account_deliver',
  'rb_js_stream_release', 'rb_js_stream_has_other_replicas', 'rb_js_advise', 'rb_js_advise_consumer', 'rb_service_wanted',
  'rb_account_has', 'rb_account_watch', 'rb_account_unwatch', 'rb_account_wanted', 'rb_js_listen', 'rb_account_unlisten']))
