# One program for each module, in the folder of its module: what it links, and its rigs (tests/support/meson.build).

simulated_nodes = declare_dependency(include_directories: include_directories('../sim', '../sim/cluster'),
  dependencies: [rig['node'], rig['seed'], lib_server])
many_shards = declare_dependency(compile_args: '-DSHARDS_MAX=64', sources: files('../sim/cluster/node.c'),
  include_directories: include_directories('../sim', '../sim/cluster'), dependencies: [rig['seed'], lib_server])
counted_locks = declare_dependency(link_args: '-Wl,--wrap=pthread_mutex_lock', sources: '../support/relay_rig.c', dependencies: many_shards)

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
    'encodings': [lib_base, []],
  },
  'json': {
    'gojson': [lib_json, []],
    'json_write': [lib_server, []],
  },
  'storage': {
    'disk': [lib_storage, ['log_rig', 'disk_suite']],
    'crypt': [lib_storage, ['log_rig', 'store_rig', 'disk_suite']],
    'convert': [lib_storage, ['log_rig', 'disk_suite']],
  },
  'storage/log': {
    'wal': [lib_storage, ['log_rig', 'wal_rig']],
    'wal_damage': [lib_storage, ['log_rig', 'wal_rig']],
    'wal_repeat': [lib_storage, ['log_rig', 'wal_rig']],
    'wal_room': [lib_storage, ['log_rig', 'wal_rig']],
    'wal_sizes': [lib_storage, ['log_rig', 'wal_rig']],
  },
  'storage/index': {
    'index': [lib_storage, ['index_rig']],
    'index_images': [lib_storage, ['index_rig']],
    'index_edges': [lib_storage, []],
    'postings': [lib_storage, []],
  },
  'storage/store': {
    'msgstore_contract': [lib_storage, ['store_rig']],
    'msgstore': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_damage': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_packed': [lib_storage, ['store_rig']],
    'msgstore_index': [lib_storage, ['store_rig']],
    'msgstore_index_cache': [lib_storage, ['store_rig']],
    'msgstore_cache': [lib_storage, ['store_rig']],
    'frames': [lib_storage, []],
    'msgstore_mark': [lib_storage, ['store_rig']],
    'msgstore_rest': [lib_storage, ['store_rig']],
    'msgstore_blob': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_clear': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_grow': [lib_storage, ['store_rig']],
    'msgstore_mend': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_view': [lib_storage, ['store_rig', 'msgstore_rig']],
    'msgstore_pin': [lib_storage, ['store_rig', 'msgstore_rig']],
  },
  'proto': {
    'parse': [lib_proto, ['notes']],
    'connect': [lib_proto, []],
    'encode': [lib_proto, []],
    'header': [lib_proto, []],
    'proxy': [lib_proto, []],
    'http': [lib_proto, []],
    'ws': [lib_proto, ['ws_rig']],
    'ws_deflate': [lib_proto, ['ws_rig']],
    'ws_dial': [lib_proto, []],
    'ws_upgrade': [lib_proto, []],
    'subject': [lib_proto, []],
    'subject_set': [lib_proto, []],
    'transform': [lib_proto, []],
    'node_hash': [lib_proto, []],
    'trace_header': [lib_proto, []],
    'route_encode': [lib_proto, []],
    'route_info': [lib_proto, []],
    'route_parse': [lib_proto, ['notes']],
    's2_pack': [lib_proto, []],
  },
  'auth': {
    'auth': [lib_auth, ['auth_rig']],
    'auth_callback': [lib_auth, ['auth_rig']],
    'creds': [lib_auth, []],
    'nkey': [lib_auth, []],
    'password': [lib_auth, []],
    'tlsmap': [lib_auth, []],
  },
  'jwt': {
    'jwt': [lib_jwt, ['jwt_rig']],
  },
  'tls': {
    'tls': [lib_tls, ['tls_pair', 'tls_rig']],
    'tls_context': [lib_tls, ['tls_pair', 'tls_rig']],
    'tls_data': [lib_tls, ['tls_pair', 'tls_rig']],
    'tls_resumed': [lib_tls, []],
    'tls_verify': [lib_tls, ['tls_pair', 'tls_rig']],
  },
  'raft': {
    'raft': [lib_raft, ['raft_owner', 'raft_rig']],
    'raft_members': [lib_raft, ['raft_owner', 'raft_rig']],
    'raft_search': [lib_raft, ['raft_owner']],
  },
  'cluster': {
    'dedicated': [lib_cluster, []],
    'members': [lib_cluster, []],
    'discovery': [lib_cluster, []],
    'renewal': [simulated_nodes, []],
    'replication_frame': [lib_cluster, []],
    'replication_login': [lib_server, ['replication_rig']],
    'replication': [lib_server, ['replication_rig', 'tls_pair']],
  },
  'core': {
    'sublist': [lib_core, ['sublist_rig']],
    'sublist_cache': [lib_core, ['sublist_rig']],
    'sublist_memory': [lib_core, ['sublist_rig']],
    'interest': [lib_core, []],
    'sublist_walk': [lib_core, []],
    'perms': [lib_core, []],
    'mapping': [lib_core, []],
    'trace': [lib_core, []],
    'watermark': [lib_core, []],
    'deliver': [lib_server, []],
    'settle': [lib_server, []],
    'large': [lib_server, []],
    'gates': [lib_server, ['shards_rig']],
    'accounts': [lib_server, ['shards_rig']],
    'kinds': [lib_server, ['shards_rig']],
    'stall': [simulated_nodes, []],
    'churn': [lib_server, []],
    'visit': [lib_server, []],
    'link': [lib_server, ['tls_pair']],
  },
  'transport': {
    'sim_net': [lib_transport, []],
    'mux': [lib_transport, []],
    'pipe_mux': [lib_transport, ['pipe_rig', 'pipe_client']],
    'pipe_threads': [lib_transport, ['pipe_rig', 'pipe_client']],
    'uring_bulk': [lib_transport, []],
    'uring_refused': [lib_transport, []],
    'transport_sim': [lib_transport, ['transport_suite', 'suite_rig', 'suite_many']],
    'transport_pipe': [lib_transport, ['pipe_rig', 'transport_suite', 'suite_rig', 'suite_many', 'pipe_client']],
    'transport_uring': [lib_transport, ['transport_suite', 'suite_rig', 'suite_many', 'socket_suite', 'socket_threads', 'socket_unix']],
    'transport_epoll': [lib_transport, ['transport_suite', 'suite_rig', 'suite_many', 'socket_suite', 'socket_threads', 'socket_unix']],
  },
  'js/doc': {
    'js_config': [lib_js_rig_real, []],
    'js_doc': [lib_js, []],
    'js_errors': [lib_js, []],
  },
  'js/archive': {
    's2': [lib_js, []],
    'js_archive': [lib_js, ['old_archive']],
  },
  'js/group': {
    'js_group': [lib_js, ['log_rig']],
  },
  'js/replica': {
    'js_frame': [lib_js, []],
    'js_relay': [[many_shards, declare_dependency(sources: '../support/relay_rig.c')], []],
    'js_replica': [voters_world, []],
  },
  'js/stream': {
    'mqtt_senders': [lib_js, []],
    'js_stream': [lib_js_rig_real, []],
    'js_counter': [lib_js_rig_real, []],
    'js_replicated': [lib_js_rig_real, []],
    'js_schedule': [lib_js_rig_real, []],
    'js_barrier': [lib_js_rig_real, []],
    'js_batch': [lib_js_rig_real, []],
    'js_brake': [lib_js_rig_real, []],
    'js_checkpoint': [lib_js_rig_real, []],
    'js_staging': [lib_js_rig_real, []],
    'js_fast_batch': [lib_js_rig_real, []],
    'js_retention': [lib_js_rig_real, []],
    'js_role': [lib_js_rig_real, []],
    'js_trim': [lib_js_rig_real, []],
    'js_update': [lib_js_rig_real, []],
  },
  'js/consumer': {
    'js_consumer': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_acks': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_random': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_config': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_pull': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_push': [[lib_js, consumer_wraps], ['store_rig', 'consumer_rig', 'consumer_rig_calls']],
    'js_consumer_sets': [lib_js, []],
    'js_order': [lib_js_rig_real, ['js_worker']],
    'js_delays': [lib_js_rig_real, ['js_worker']],
    'js_dead_letters': [lib_js_rig_real, ['js_worker']],
  },
  'js/source': {
    'js_source': [lib_js_rig_real, []],
    'js_source_history': [lib_js_rig_real, []],
    'js_epochs': [lib_js_rig_real, []],
  },
  'js/snapshot': {
    'js_snapshots': [servers_rig, ['servers_ask']],
  },
  'js/meta': {
    'js_meta': [lib_js_rig_real, []],
    'js_locks': [counted_locks, []],
    'js_place': [lib_js, []],
    'js_assign': [lib_js_rig_real, []],
    'js_servers': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_answers': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_placement': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_replace': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_claims': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_moves': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_outdated': [servers_rig, ['cluster_rig', 'disk_copy', 'servers_ask']],
    'js_rescue': [servers_rig, ['cluster_rig', 'servers_ask']],
    'js_replicas': [servers_rig, ['servers_ask']],
  },
  'js/api': {
    'js_api': [lib_js_rig_real, []],
    'js_api_cluster': [lib_js_rig_real, []],
    'js_api_direct': [lib_js_rig_real, []],
    'js_read_after_write': [servers_rig, ['servers_ask']],
  },
  'js/backup': {
    'js_backup': [lib_js_rig_real, ['old_archive']],
    'js_restore': [servers_rig, ['servers_ask']],
  },
  'js/control': {
    'js_control': [servers_rig, []],
  },
  'js/home': {
    'js_power_cuts': [lib_js_rig_real, []],
    'js_recover': [lib_js_rig_real, []],
    'js_move': [lib_js_rig_real, []],
    'js_erasure': [lib_js_rig_real, []],
    'js_tidy': [lib_js_rig_real, []],
    'js_damage': [lib_js_rig_real, ['disk_copy']],
  },
  'server/config': {
    'conf': [lib_server, []],
    'config': [lib_server, ['config_rig']],
    'config_blocks': [lib_server, ['config_rig']],
    'args': [lib_server, []],
    'config_auth': [lib_server, []],
    'config_cluster': [lib_server, []],
    'config_diff': [lib_server, []],
    'config_links': [lib_server, ['config_rig']],
    'config_ocsp': [lib_server, ['config_rig']],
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
    'costs': [many_shards, []],
  },
  'server/jetstream': {
    'jetstream': [lib_server, ['wire_client']],
  },
  'server/node': {
    'node': [lib_server, []],
    'driver': [lib_server, []],
    'route_tls': [lib_server, ['tls_pair']],
    'advertise': [[lib_server, declare_dependency(link_args: '-Wl,--wrap=getifaddrs')], []],
  },
  'server/monitor': {
    'docs': [lib_server, ['docs_rig', 'fake_view']],
    'docs_options': [lib_server, ['docs_rig', 'fake_view']],
    'metrics_text': [lib_server, ['fake_view']],
    'history': [lib_server, []],
    'http_server': [lib_server, []],
    'monitor': [lib_server, ['fake_view', 'tls_pair']],
    'probe': [lib_server, ['fake_view']],
  },
  'server/system': {
    'filter': [lib_server, []],
    'system': [lib_server, ['wire_client']],
  },
  'server/process': {
    'logfile': [lib_server, []],
    'files': [lib_server, []],
    'signal_target': [lib_server, []],
    'switches': [lib_server, []],
    'embed': [lib_server, []],
    'embed_options': [lib_server, ['tls_pair', 'tls_rig']],
    'embed_config': [lib_server, ['tls_pair']],
    'embed_pipes': [lib_server, ['jwt_rig']],
    'sdnotify': [lib_server, []],
    'watchdog': [lib_server, []],
  },
}
# Tests in these folders and in server/ have threads or use the kernel's I/O: they also run under TSan, and without io_uring.
with_threads = ['base', 'storage', 'auth', 'cluster', 'core', 'transport']
threaded_tests = []

# Those that take longest begin first, so that none is left alone on one core at the end.
long_tests = ['js_damage', 'js_power_cuts', 'js_stream', 'msgstore_mark']

foreach folder, tests : unit_tests
  foreach name, needs : tests
    rigs = []
    foreach rig_name : needs[1]
      rigs += rig[rig_name]
    endforeach
    exe = executable('test_' + name, folder / 'test_' + name + '.c',
      include_directories: [inc_public, inc_support], override_options: quick_to_compile,
      c_args: '-DRB_SOURCE_DIR="' + meson.project_source_root() + '"',
      dependencies: [rigs, needs[0], test_main])
    threaded = folder in with_threads or folder.startswith('server/')
    test(name, exe, suite: threaded ? ['unit', 'threads'] : 'unit', timeout: 0, priority: name in long_tests ? 1 : 0)
    threaded_tests += threaded ? [exe] : []
  endforeach
endforeach

test('dpdk_sender', executable('test_dpdk_sender', 'transport/test_dpdk_sender.c', '../support/tcp_path.c', dpdk_sender_sources,
  include_directories: [inc_public, inc_support, inc_transport], dependencies: [lib_base, test_main]), suite: 'unit', timeout: 0)

# Needs root: a network of its own, with the kernel's TCP at the other end.
if dep_dpdk.found()
  test_transport_dpdk = executable('test_transport_dpdk', 'transport/test_transport_dpdk.c', '../support/transport_suite.c', '../support/suite_rig.c', '../support/suite_many.c', '../support/socket_suite.c', '../support/socket_threads.c', '../support/socket_unix.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, dep_dpdk_whole, test_main])
  test('transport_dpdk', test_transport_dpdk, suite: 'dpdk', timeout: 900)
  test_dpdk_frames = executable('test_dpdk_frames', 'transport/test_dpdk_frames.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, test_main])
  test('dpdk_frames', test_dpdk_frames, suite: 'dpdk', timeout: 120)
  test_dpdk_neighbours = executable('test_dpdk_neighbours', 'transport/test_dpdk_neighbours.c', '../support/veth.c',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, test_main])
  test('dpdk_neighbours', test_dpdk_neighbours, suite: 'dpdk', timeout: 120)
  test_dpdk_headers = executable('test_dpdk_headers', 'transport/test_dpdk_headers.c',
    include_directories: inc_public, dependencies: [lib_transport, dep_dpdk_whole, test_main])
  test('dpdk_headers', test_dpdk_headers, suite: 'dpdk')
  test_dpdk_fit = executable('test_dpdk_fit', 'transport/test_dpdk_fit.c',
    include_directories: inc_public, dependencies: [lib_transport, dep_dpdk_whole, test_main])
  test('dpdk_fit', test_dpdk_fit, suite: 'dpdk')
  test_dpdk_resets = executable('test_dpdk_resets', 'transport/test_dpdk_resets.c', '../support/veth.c',
    link_args: '-Wl,--wrap=rte_eth_dev_start,--wrap=rte_eth_dev_reset,--wrap=rte_eth_dev_callback_register',
    include_directories: [inc_public, inc_support], dependencies: [lib_transport, dep_dpdk_whole, test_main])
  test('dpdk_resets', test_dpdk_resets, suite: 'dpdk', timeout: 120)
  test('thread_local', find_program('thread_local.py'), args: lib_lwip_static, suite: 'dpdk')
  alias_target('dpdk_tests', test_dpdk_headers, test_transport_dpdk, test_dpdk_frames, test_dpdk_neighbours, test_dpdk_fit, test_dpdk_resets)
endif

# Not a test: the monitor over a server that does not exist, for the dashboard and test_monitor.py.
executable('monitor_demo', 'monitor_demo.c',
  include_directories: [inc_public, inc_support], dependencies: [rig['fake_view'], lib_server])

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
