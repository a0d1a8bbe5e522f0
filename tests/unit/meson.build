# One binary per module, named after it, in the folder of its module: what it links, and further files.

consumer_rig = files('../support/consumer_rig.c', '../support/consumer_rig_calls.c')
simulated_nodes = declare_dependency(sources: files('../sim/cluster/node.c', '../sim/seed.c'),
  include_directories: include_directories('../sim', '../sim/cluster'), dependencies: lib_server)
many_shards = declare_dependency(compile_args: '-DSHARDS_MAX=64', sources: files('../support/relay_rig.c'), dependencies: simulated_nodes)
counted_locks = declare_dependency(link_args: '-Wl,--wrap=pthread_mutex_lock',
  sources: files('../sim/system/servers.c', '../sim/system/disks.c', '../sim/system/client.c', '../sim/system/workload.c',
    '../sim/system/answers.c', '../sim/system/jobs.c', '../sim/system/values.c', '../sim/system/check.c', '../sim/system/ledger.c',
    '../sim/system/edge.c', '../sim/system/copies.c', '../sim/system/faults.c',
    '../sim/system/devices.c', '../sim/system/devices_faults.c', '../sim/system/mqtt_client.c',
    '../sim/cluster/node.c', '../sim/seed.c', '../support/disk_copy.c'),
  include_directories: include_directories('../sim'), dependencies: [lib_server, lib_transport, lib_core, lib_base])

unit_tests = {
  'base': {
    'slice': [lib_base, []],
    'mem': [lib_base, []],
    'budget': [lib_base, []],
    'log': [lib_base, []],
    'metric': [lib_base, []],
    'addr': [lib_base, []],
    'wheel': [lib_base, []],
    'chore': [lib_base, []],
    'map': [lib_base, []],
    'env': [lib_base, []],
    'work': [lib_base, []],
    'machine': [lib_base, []],
    'folders': [lib_base, []],
  },
  'storage': {
    'disk': [lib_storage, files('../support/log_rig.c', '../support/disk_suite.c')],
    'crypt': [lib_storage, files('../support/log_rig.c', '../support/store_rig.c', '../support/disk_suite.c')],
    'convert': [lib_storage, files('../support/log_rig.c', '../support/disk_suite.c')],
  },
  'storage/log': {
    'wal': [lib_storage, files('../support/log_rig.c', '../support/wal_rig.c')],
    'wal_damage': [lib_storage, files('../support/log_rig.c', '../support/wal_rig.c')],
    'wal_repeat': [lib_storage, files('../support/log_rig.c', '../support/wal_rig.c')],
    'wal_room': [lib_storage, files('../support/log_rig.c', '../support/wal_rig.c')],
    'wal_sizes': [lib_storage, files('../support/log_rig.c', '../support/wal_rig.c')],
  },
  'storage/index': {
    'index': [lib_storage, files('../support/index_rig.c')],
    'index_images': [lib_storage, files('../support/index_rig.c')],
    'index_edges': [lib_storage, []],
    'postings': [lib_storage, []],
  },
  'storage/store': {
    'msgstore_model': [lib_msgstore_model, []],
    'msgstore': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
    'msgstore_damage': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
    'msgstore_packed': [lib_storage, files('../support/store_rig.c')],
    'msgstore_index': [lib_storage, files('../support/store_rig.c')],
    'msgstore_index_cache': [lib_storage, files('../support/store_rig.c')],
    'msgstore_cache': [lib_storage, files('../support/store_rig.c')],
    'frames': [lib_storage, []],
    'msgstore_mark': [lib_storage, files('../support/store_rig.c')],
    'msgstore_rest': [lib_storage, files('../support/store_rig.c')],
    'msgstore_blob': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
    'msgstore_clear': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
    'msgstore_grow': [lib_storage, files('../support/store_rig.c')],
    'msgstore_mend': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
    'msgstore_view': [lib_storage, files('../support/store_rig.c', '../support/msgstore_rig.c')],
  },
  'proto': {
    'parse': [lib_proto, files('../support/notes.c')],
    'connect': [lib_proto, []],
    'encode': [lib_proto, []],
    'header': [lib_proto, []],
    'proxy': [lib_proto, []],
    'http': [lib_proto, []],
    'ws': [lib_proto, files('../support/ws_rig.c')],
    'ws_deflate': [lib_proto, files('../support/ws_rig.c')],
    'ws_dial': [lib_proto, []],
    'ws_upgrade': [lib_proto, []],
    'subject': [lib_proto, []],
    'subject_set': [lib_proto, []],
    'transform': [lib_proto, []],
    'node_hash': [lib_proto, []],
    'trace_header': [lib_proto, []],
    'gojson': [lib_proto, []],
    'route_encode': [lib_proto, []],
    'route_info': [lib_proto, []],
    'route_parse': [lib_proto, files('../support/notes.c')],
    's2_pack': [lib_proto, []],
  },
  'auth': {
    'auth': [lib_auth, files('../support/auth_rig.c')],
    'auth_callback': [lib_auth, files('../support/auth_rig.c')],
    'creds': [lib_auth, []],
    'nkey': [lib_auth, []],
    'password': [lib_auth, []],
    'tlsmap': [lib_auth, []],
  },
  'jwt': {
    'jwt': [lib_jwt, files('../support/jwt_rig.c')],
  },
  'tls': {
    'tls': [lib_tls, files('../support/tls_pair.c', '../support/tls_rig.c')],
    'tls_context': [lib_tls, files('../support/tls_pair.c', '../support/tls_rig.c')],
    'tls_data': [lib_tls, files('../support/tls_pair.c', '../support/tls_rig.c')],
    'tls_resumed': [lib_tls, []],
    'tls_verify': [lib_tls, files('../support/tls_pair.c', '../support/tls_rig.c')],
  },
  'raft': {
    'raft': [lib_raft, files('../support/raft_owner.c', '../support/raft_rig.c')],
    'raft_members': [lib_raft, files('../support/raft_owner.c', '../support/raft_rig.c')],
    'raft_search': [lib_raft, files('../support/raft_owner.c')],
  },
  'cluster': {
    'dedicated': [lib_cluster, []],
    'members': [lib_cluster, []],
    'discovery': [lib_cluster, []],
    'renewal': [simulated_nodes, []],
    'replication_frame': [lib_cluster, []],
    'replication_login': [lib_server, files('../support/replication_rig.c')],
    'replication': [lib_server, files('../support/replication_rig.c', '../support/tls_pair.c')],
  },
  'core': {
    'sublist': [lib_core, files('../support/sublist_rig.c')],
    'sublist_cache': [lib_core, files('../support/sublist_rig.c')],
    'sublist_memory': [lib_core, files('../support/sublist_rig.c')],
    'interest': [lib_core, []],
    'sublist_walk': [lib_core, []],
    'perms': [lib_core, []],
    'mapping': [lib_core, []],
    'trace': [lib_core, []],
    'deliver': [lib_server, []],
    'settle': [lib_server, []],
    'large': [lib_server, []],
    'gates': [lib_server, files('../support/shards_rig.c')],
    'accounts': [lib_server, files('../support/shards_rig.c')],
    'kinds': [lib_server, files('../support/shards_rig.c')],
    'stall': [simulated_nodes, []],
    'churn': [lib_server, []],
    'visit': [lib_server, []],
    'link': [lib_server, files('../support/tls_pair.c')],
  },
  'transport': {
    'sim_net': [lib_transport, []],
    'mux': [lib_transport, []],
    'pipe_mux': [lib_transport, files('../support/pipe_rig.c', '../support/pipe_client.c')],
    'pipe_threads': [lib_transport, files('../support/pipe_rig.c', '../support/pipe_client.c')],
    'uring_bulk': [lib_transport, []],
    'uring_refused': [lib_transport, []],
    'transport_sim': [lib_transport, files('../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c')],
    'transport_pipe': [lib_transport, files('../support/pipe_rig.c', '../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c', '../support/pipe_client.c')],
    'transport_uring': [lib_transport, files('../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c', '../support/socket_suite.c', '../support/socket_threads.c', '../support/socket_unix.c')],
    'transport_epoll': [lib_transport, files('../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c', '../support/socket_suite.c', '../support/socket_threads.c', '../support/socket_unix.c')],
  },
  'js/doc': {
    'js_config': [lib_js_rig, []],
    'js_doc': [lib_js, []],
    'js_errors': [lib_js, []],
  },
  'js/archive': {
    's2': [lib_js, []],
    'js_archive': [lib_js, files('../support/old_archive.c')],
  },
  'js/group': {
    'js_group': [lib_js, files('../support/log_rig.c')],
  },
  'js/replica': {
    'js_frame': [lib_js, []],
    'js_relay': [many_shards, []],
    'js_replica': [voters_world, []],
  },
  'js/stream': {
    'mqtt_senders': [lib_js, []],
    'js_stream': [lib_js_rig, []],
    'js_counter': [lib_js_rig, []],
    'js_replicated': [lib_js_rig_real, []],
    'js_schedule': [lib_js_rig, []],
    'js_barrier': [lib_js_rig, []],
    'js_batch': [lib_js_rig, []],
    'js_brake': [lib_js_rig, []],
    'js_checkpoint': [lib_js_rig_real, []],
    'js_staging': [lib_js_rig_real, []],
    'js_fast_batch': [lib_js_rig, []],
    'js_retention': [lib_js_rig, []],
    'js_role': [lib_js_rig, []],
    'js_update': [lib_js_rig, []],
  },
  'js/consumer': {
    'js_consumer': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_acks': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_random': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_config': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_pull': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_push': [[lib_msgstore_model, lib_js], consumer_rig],
    'js_consumer_sets': [lib_js, []],
    'js_order': [lib_js_rig_real, files('../support/js_worker.c')],
    'js_delays': [lib_js_rig_real, files('../support/js_worker.c')],
    'js_dead_letters': [lib_js_rig_real, files('../support/js_worker.c')],
  },
  'js/source': {
    'js_source': [lib_js_rig, []],
    'js_source_history': [lib_js_rig, []],
    'js_epochs': [lib_js_rig, []],
  },
  'js/snapshot': {
    'js_snapshots': [servers_rig, files('../support/servers_ask.c')],
  },
  'js/meta': {
    'js_meta': [lib_js_rig_real, []],
    'js_locks': [counted_locks, []],
    'js_place': [lib_js, []],
    'js_assign': [lib_js_rig_real, []],
    'js_servers': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_answers': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_placement': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_replace': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_claims': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_moves': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_outdated': [servers_rig, files('../support/cluster_rig.c', '../support/disk_copy.c', '../support/servers_ask.c')],
    'js_rescue': [servers_rig, files('../support/cluster_rig.c', '../support/servers_ask.c')],
    'js_replicas': [servers_rig, files('../support/servers_ask.c')],
  },
  'js/api': {
    'js_api': [lib_js_rig, []],
    'js_api_cluster': [lib_js_rig_real, []],
    'js_api_direct': [lib_js_rig, []],
    'js_read_after_write': [servers_rig, files('../support/servers_ask.c')],
  },
  'js/backup': {
    'js_backup': [lib_js_rig, files('../support/old_archive.c')],
    'js_restore': [servers_rig, files('../support/servers_ask.c')],
  },
  'js/control': {
    'js_control': [servers_rig, []],
  },
  'js/home': {
    'js_power_cuts': [lib_js_rig, []],
    'js_recover': [lib_js_rig, []],
    'js_move': [lib_js_rig_real, []],
    'js_erasure': [lib_js_rig_real, []],
    'js_tidy': [lib_js_rig_real, []],
    'js_damage': [lib_js_rig_real, files('../support/disk_copy.c')],
  },
  'server/text': {
    'json_out': [lib_server, []],
  },
  'server/config': {
    'conf': [lib_server, []],
    'config': [lib_server, files('../support/config_rig.c')],
    'config_blocks': [lib_server, files('../support/config_rig.c')],
    'args': [lib_server, []],
    'config_auth': [lib_server, []],
    'config_cluster': [lib_server, []],
    'config_diff': [lib_server, []],
    'config_links': [lib_server, files('../support/config_rig.c')],
    'config_ocsp': [lib_server, files('../support/config_rig.c')],
    'config_tls': [lib_server, []],
    'config_transport': [lib_server, []],
  },
  'server/http': {
    'http_client': [lib_server, []],
  },
  'server/ocsp': {
    'ocsp_cache': [lib_server, []],
  },
  'server/shard': {
    'mailbox': [lib_server, []],
    'costs': [declare_dependency(compile_args: '-DSHARDS_MAX=64', dependencies: simulated_nodes), []],
  },
  'server/jetstream': {
    'jetstream': [lib_server, files('../support/wire_client.c')],
  },
  'server/node': {
    'node': [lib_server, []],
    'driver': [lib_server, []],
    'route_tls': [lib_server, files('../support/tls_pair.c')],
    'advertise': [lib_server, []],
  },
  'server/monitor': {
    'docs': [lib_server, files('../support/docs_rig.c', '../support/fake_view.c')],
    'docs_options': [lib_server, files('../support/docs_rig.c', '../support/fake_view.c')],
    'metrics_text': [lib_server, files('../support/fake_view.c')],
    'history': [lib_server, []],
    'http_server': [lib_server, []],
    'monitor': [lib_server, files('../support/fake_view.c', '../support/tls_pair.c')],
    'probe': [lib_server, files('../support/fake_view.c')],
  },
  'server/system': {
    'filter': [lib_server, []],
    'system': [lib_server, files('../support/wire_client.c')],
  },
  'server/process': {
    'logfile': [lib_server, []],
    'files': [lib_server, []],
    'signal_target': [lib_server, []],
    'switches': [lib_server, []],
    'embed': [lib_server, []],
    'embed_options': [lib_server, files('../support/tls_pair.c', '../support/tls_rig.c')],
    'embed_config': [lib_server, files('../support/tls_pair.c')],
    'embed_pipes': [lib_server, files('../support/jwt_rig.c')],
    'sdnotify': [lib_server, []],
    'watchdog': [lib_server, []],
  },
}
dep_cmocka = dependency('cmocka')
inc_support = include_directories('../support')

# Tests in these folders and in server/ have threads or use the kernel's I/O: they also run under TSan, and without io_uring.
with_threads = ['base', 'storage', 'auth', 'cluster', 'core', 'transport']
threaded_tests = []

# Those that take longest begin first, so that none is left alone on one core at the end.
long_tests = ['js_damage', 'js_power_cuts', 'js_stream', 'msgstore_mark']

foreach folder, tests : unit_tests
  foreach name, needs : tests
    exe = executable('test_' + name, folder / 'test_' + name + '.c', needs[1],
      include_directories: [inc_public, inc_support],
      c_args: '-DRB_SOURCE_DIR="' + meson.project_source_root() + '"',
      dependencies: [needs[0], dep_cmocka])
    threaded = folder in with_threads or folder.startswith('server/')
    test(name, exe, suite: threaded ? ['unit', 'threads'] : 'unit', timeout: 0, priority: name in long_tests ? 1 : 0)
    threaded_tests += threaded ? [exe] : []
  endforeach
endforeach

# Needs root: a network of its own, with the kernel's TCP at the other end.
if dep_dpdk.found()
  test_transport_dpdk = executable('test_transport_dpdk', 'transport/test_transport_dpdk.c', '../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c', '../support/socket_suite.c', '../support/socket_threads.c', '../support/socket_unix.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, dep_dpdk_whole, dep_cmocka])
  test('transport_dpdk', test_transport_dpdk, suite: 'dpdk', timeout: 900)
  test_dpdk_frames = executable('test_dpdk_frames', 'transport/test_dpdk_frames.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, dep_cmocka])
  test('dpdk_frames', test_dpdk_frames, suite: 'dpdk', timeout: 120)
  test_dpdk_neighbours = executable('test_dpdk_neighbours', 'transport/test_dpdk_neighbours.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, dep_cmocka])
  test('dpdk_neighbours', test_dpdk_neighbours, suite: 'dpdk', timeout: 120)
  test_dpdk_headers = executable('test_dpdk_headers', 'transport/test_dpdk_headers.c',
    include_directories: inc_public, dependencies: [lib_transport, dep_dpdk_whole, dep_cmocka])
  test('dpdk_headers', test_dpdk_headers, suite: 'dpdk')
  test('thread_local', find_program('thread_local.py'), args: lib_lwip_static, suite: 'dpdk')
  alias_target('dpdk_tests', test_dpdk_headers, test_transport_dpdk, test_dpdk_frames, test_dpdk_neighbours)
endif

# The streams' tests once more, over the real message store.
foreach name, folder : {'js_backup': 'js/backup', 'js_stream': 'js/stream', 'js_power_cuts': 'js/home', 'js_recover': 'js/home', 'js_retention': 'js/stream', 'js_trim': 'js/stream',
  'js_update': 'js/stream'}
  exe = executable('test_' + name + '_real', [folder / 'test_' + name + '.c'] + (name == 'js_backup' ? ['../support/old_archive.c'] : []), include_directories: [inc_public, inc_support],
    c_args: '-DJS_RIG_REAL', dependencies: [lib_js_rig_real, dep_cmocka])
  test(name + '_real', exe, suite: 'unit', timeout: 0, priority: name in long_tests ? 1 : 0)
endforeach

# Not a test: the monitor over a server that does not exist, for the dashboard and tests/interop/py/monitor.py.
executable('monitor_demo', 'monitor_demo.c', '../support/fake_view.c',
  include_directories: [inc_public, inc_support], dependencies: lib_server)

# docs/examples as a user would build them, and an unmodified client of one.
nkey_auth = executable('nkey_auth', '../../docs/examples/nkey_auth.c', include_directories: [inc_public],
  dependencies: lib_server)
test('embed_example', find_program('embed_example.py'), args: [nkey_auth, nkey_tool], suite: ['unit', 'threads'], timeout: 0)
cluster_example = executable('cluster', '../../docs/examples/cluster.c', include_directories: [inc_public],
  dependencies: lib_server)
test('embed_cluster', find_program('embed_cluster.py'), args: [cluster_example, files('../support/certs.sh')],
  suite: ['unit', 'threads'], timeout: 0)
alias_target('threaded_tests', threaded_tests, nkey_auth, nkey_tool, cluster_example)
if add_languages('cpp', required: false, native: false)
  cxx_header = executable('cxx_header', 'cxx_header.cc', include_directories: [inc_public],
    override_options: ['cpp_std=c++11'], cpp_args: ['-pedantic'], link_args: link_args, dependencies: lib_server)
  test('cxx_header', cxx_header, suite: 'unit', timeout: 0)
endif
