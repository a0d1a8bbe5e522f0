# One program for each library, and one test for each of its files (tests/support/test.h).

# FOLDER/test_NAME.c. The test "listed" fails if a file is missing here.
unit_files = {
  'base': ['addr', 'budget', 'chore', 'encodings', 'env', 'folders', 'log', 'machine', 'map', 'mem', 'metric', 'ordered', 'slice', 'wheel',
    'work'],
  'json': ['gojson', 'json_write'],
  'storage': ['convert', 'crypt', 'disk', 's3'],
  'storage/log': ['wal', 'wal_cache', 'wal_damage', 'wal_overlap', 'wal_repeat', 'wal_room', 'wal_sizes'],
  'storage/index': ['index', 'index_edges', 'index_images', 'postings'],
  'storage/store': ['frames', 'msgstore', 'msgstore_blob', 'msgstore_cache', 'msgstore_clear', 'msgstore_contract',
    'msgstore_damage', 'msgstore_grow', 'msgstore_index', 'msgstore_index_cache', 'msgstore_mark', 'msgstore_mend',
    'msgstore_packed', 'msgstore_pin', 'msgstore_remote', 'msgstore_rest', 'msgstore_sparse', 'msgstore_view'],
  'proto': ['connect', 'encode', 'header', 'http', 'node_hash', 'parse', 'proxy', 'route_encode', 'route_info', 'route_parse',
    's2_pack', 'subject', 'subject_set', 'trace_header', 'transform', 'ws', 'ws_deflate', 'ws_dial', 'ws_upgrade'],
  'auth': ['auth', 'auth_callback', 'creds', 'nkey', 'password', 'tlsmap'],
  'jwt': ['jwt'],
  'tls': ['tls', 'tls_context', 'tls_data', 'tls_resumed', 'tls_verify'],
  'raft': ['raft', 'raft_members', 'raft_search'],
  'cluster': ['dedicated', 'dialer', 'discovery', 'members', 'renewal', 'replication', 'replication_frame', 'replication_login'],
  'core': ['accounts', 'buckets', 'churn', 'crowd', 'deliver', 'gates', 'interest', 'kinds', 'large', 'link', 'loads', 'mapping',
    'memory', 'perms', 'settle', 'stall', 'sublist', 'sublist_cache', 'sublist_memory', 'sublist_walk', 'throttle', 'trace', 'visit',
    'watermark'],
  'transport': ['dpdk_sender', 'mux', 'outgoing', 'pipe_mux', 'pipe_threads', 'sim_net', 'transport_epoll', 'transport_pipe', 'transport_sim',
    'transport_uring', 'uring_bulk', 'uring_refused'],
  'js/doc': ['js_config', 'js_doc', 'js_errors'],
  'js/archive': ['js_archive', 's2'],
  'js/bucket': ['js_bucket'],
  'js/group': ['js_command', 'js_group'],
  'js/replica': ['js_frame', 'js_relay', 'js_replica'],
  'js/stream': ['js_barrier', 'js_stream'],
  'js/state': ['js_counter', 'js_retention', 'js_schedule', 'js_trim', 'mqtt_senders'],
  'js/leader': ['js_batch', 'js_brake', 'js_fast_batch'],
  'js/lifecycle': ['js_checkpoint', 'js_replicated', 'js_role', 'js_staging', 'js_update'],
  'js/consumer': ['js_consumer', 'js_consumer_acks', 'js_consumer_config', 'js_consumer_pull', 'js_consumer_push',
    'js_consumer_random', 'js_consumer_sets', 'js_dead_letters', 'js_delays', 'js_order', 'js_rate'],
  'js/source': ['js_epochs', 'js_source', 'js_source_history'],
  'js/snapshot': ['js_snapshots'],
  'js/meta': ['js_answers', 'js_assign', 'js_claims', 'js_locks', 'js_meta', 'js_moves', 'js_outdated', 'js_place',
    'js_placement', 'js_replace', 'js_replicas', 'js_rescue', 'js_servers'],
  'js/api': ['js_api', 'js_api_cluster', 'js_api_direct', 'js_api_memory', 'js_read_after_write', 'js_turns'],
  'js/backup': ['js_backup', 'js_restore'],
  'js/control': ['js_control', 'js_pass_on'],
  'js/home': ['js_damage', 'js_erasure', 'js_migrate', 'js_move', 'js_power_cuts', 'js_recover', 'js_tidy'],
  'server/config': ['args', 'conf', 'config', 'config_auth', 'config_blocks', 'config_cluster', 'config_diff', 'config_links',
    'config_ocsp', 'config_tls', 'config_transport'],
  'server/http': ['http_client'],
  'server/ocsp': ['ocsp_cache'],
  'server/shard': ['apart', 'conn_moves', 'costs', 'mailbox', 'plan', 'together'],
  'server/jetstream': ['jetstream'],
  'server/node': ['advertise', 'driver', 'node', 'node_moves', 'route_tls'],
  'server/monitor': ['docs', 'docs_options', 'history', 'http_server', 'metrics_text', 'monitor', 'probe', 'trends'],
  'server/system': ['filter', 'system'],
  'server/process': ['embed', 'embed_config', 'embed_options', 'embed_pipes', 'files', 'logfile', 'sdnotify', 'signal_target',
    'switches', 'watchdog'],
}
# In transport/. Most need root: a network of their own, with the kernel's TCP at the other end.
dpdk_files = ['dpdk_fit', 'dpdk_frames', 'dpdk_headers', 'dpdk_neighbours', 'dpdk_resets', 'transport_dpdk']

# DPDK's TCP sender, where the product lacks it.
dpdk_sender = dep_dpdk.found() ? [] : declare_dependency(
  link_with: static_library('dpdk_sender', dpdk_sender_sources, dependencies: rig_headers))

# What each program links beside the rigs.
unit_programs = {
  'base': lib_base,
  'json': lib_server,
  'proto': lib_proto,
  'raft': [raft_rig, lib_raft],
  'auth': lib_auth,
  'jwt': lib_jwt,
  'tls': lib_tls,
  'core': simulated_nodes,
  'cluster': simulated_nodes,
  'transport': [transport_suites, dpdk_sender, lib_transport],
  'storage': lib_storage,
  'js': [simulated_nodes, voters_world, consumer_wraps, declare_dependency(link_args: '-Wl,--wrap=pthread_mutex_lock')],
  'server': [simulated_nodes, declare_dependency(link_args: '-Wl,--wrap=getifaddrs')],
}

# Tests in these folders and in server/ have threads or use the kernel's I/O: they also run under TSan, and without io_uring.
with_threads = ['base', 'storage', 'auth', 'cluster', 'core', 'transport']
# Each takes seconds, so "./dev test" leaves them out. Other suites begin with them, so that none is left alone on one core at the end.
long_tests = ['apart', 'convert', 'deliver', 'index', 'index_edges', 'index_images', 'js_checkpoint', 'js_damage', 'js_meta', 'js_move',
  'js_outdated', 'js_power_cuts', 'js_recover', 'js_replicas', 'js_rescue', 'js_servers', 'js_staging', 'msgstore_clear', 'msgstore_index',
  'msgstore_index_cache', 'msgstore_mark', 'raft_search', 'replication', 's2_pack', 'tls', 'tls_data', 'transport_epoll', 'transport_pipe',
  'transport_sim', 'transport_uring', 'uring_bulk']
# Optimising these saves more time in their run than it costs.
optimised_tests = ['map']

listed_files = []
threaded_tests = []
unit_tests = []
foreach library, needs : unit_programs
  sources = []
  optimised_sources = []
  has_threads = {}
  foreach folder, names : unit_files
    foreach name : folder.split('/')[0] == library ? names : []
      if name in optimised_tests
        optimised_sources += folder / 'test_' + name + '.c'
      else
        sources += folder / 'test_' + name + '.c'
      endif
      has_threads += {name: library == 'server' or (folder in with_threads and name != 'dpdk_sender')}
    endforeach
  endforeach
  listed_files += sources + optimised_sources
  optimised = optimised_sources.length() == 0 ? [] : static_library('optimised_' + library, optimised_sources, dependencies: rig_headers)
  exe = executable('test_' + library, sources, link_whole: optimised, dependencies: [test_main, needs], kwargs: quick_to_compile)
  foreach name, threaded : has_threads
    suites = ['unit', library] + (threaded ? ['threads'] : []) + (name in long_tests ? [] : ['quick'])
    test(name, exe, args: name, suite: suites, timeout: 0, priority: name in long_tests ? 1 : 0)
  endforeach
  unit_tests += exe
  threaded_tests += library in with_threads + ['server'] ? [exe] : []
endforeach
alias_target('unit_tests', unit_tests)

sources = []
foreach name : dpdk_files
  sources += 'transport/test_' + name + '.c'
endforeach
test('listed', find_program('listed.py'), args: listed_files + sources, suite: 'quick')
if dep_dpdk.found()
  exe = executable('test_dpdk', sources, '../support/veth.c', kwargs: quick_to_compile,
    link_args: '-Wl,--wrap=rte_eth_dev_start,--wrap=rte_eth_dev_reset,--wrap=rte_eth_dev_callback_register',
    dependencies: [test_main, transport_suites, lib_transport, dep_dpdk_whole])
  foreach name : dpdk_files
    test(name, exe, args: name, suite: 'dpdk', timeout: name == 'transport_dpdk' ? 900 : 120)
  endforeach
  test('thread_local', find_program('thread_local.py'), args: lib_lwip_static, suite: 'dpdk')
  alias_target('dpdk_tests', exe)
endif

# Not a test: the monitor over a server that does not exist, for the dashboard and test_monitor.py.
executable('monitor_demo', 'monitor_demo.c', dependencies: [rigs, lib_server], kwargs: quick_to_compile)

# docs/examples as a user would build them, and an unmodified client of one.
nkey_auth = executable('nkey_auth', '../../docs/examples/nkey_auth.c', include_directories: [inc_public],
  dependencies: lib_server)
test('embed_example', find_program('embed_example.py'), args: [nkey_auth, nkey_tool], suite: ['unit', 'threads'], timeout: 0)
cluster_example = executable('cluster', '../../docs/examples/cluster.c', include_directories: [inc_public],
  dependencies: lib_server)
test('embed_cluster', find_program('embed_cluster.py'), args: [cluster_example, files('../support/certs.sh')],
  suite: ['unit', 'threads'], timeout: 0)
alias_target('threaded_tests', threaded_tests, nkey_auth, nkey_tool, cluster_example)
# Programs in older C include the public headers, too.
test('c99_header', executable('c99_header', '../deploy/program.c', include_directories: [inc_public],
  override_options: ['c_std=c99'], c_args: ['-pedantic'], dependencies: lib_server), suite: 'unit', timeout: 0)
if add_languages('cpp', required: false, native: false)
  # Not by cpp_std, which ends at c++20 in meson 1.0.
  foreach name, standard : {'cxx_header': 'c++23', 'cxx11_header': 'c++11'}
    test(name, executable(name, 'cxx_header.cc', include_directories: [inc_public],
      cpp_args: ['-std=' + standard, '-pedantic'], link_args: link_args, dependencies: lib_server), suite: 'unit', timeout: 0)
  endforeach
endif
