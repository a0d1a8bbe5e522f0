# Programs that tests call.
nkey_tool = executable('nkey_tool', 'nkey_tool.c', include_directories: [inc_public], dependencies: [lib_auth])
executable('bucket_tool', 'bucket_tool.c', dependencies: lib_server)
executable('without_uring', 'without_uring.c')
if get_option('sanitizers') == 'none'
  shared_module('stalls', 'stalls.c')
endif
if dep_dpdk.found()
  executable('lossy_ringbus', 'lossy_ringbus.c', include_directories: [inc_public], dependencies: lib_server)
endif

dep_cmocka = dependency('cmocka')
inc_support = include_directories('.')
rig_headers = declare_dependency(compile_args: '-DRB_SOURCE_DIR="' + meson.project_source_root() + '"', dependencies: [dep_cmocka, sim_drivers],
  include_directories: [inc_support, inc_public, inc_base, inc_json, inc_proto, inc_raft, inc_auth, inc_jwt, inc_tls, inc_core,
                        inc_cluster, inc_js, inc_mqtt, inc_server, inc_transport, inc_storage])

# Most tests take longer to optimise than to run. Fortified functions need the optimiser, and so do two of GCC's warnings.
quick_to_compile = get_option('fuzz') ? {} : {'override_options': ['optimization=0'],
  'c_args': ['-U_FORTIFY_SOURCE'] + cc.get_supported_arguments('-Wno-format-truncation', '-Wno-format-overflow')}

# A program takes the rigs that it calls from two archives, so no two rigs may define the same symbol.
# Simulators, benchmarks and long tests spend their time in the optimised ones.
optimised_rigs = declare_dependency(dependencies: rig_headers, link_with: static_library('optimised_rigs',
  'costs_rig.c', 'disk_copy.c', 'js_rig.c', 'log_rig.c', 'raft_owner.c', 'servers_rig.c', 'store_rig.c',
  include_directories: inc_sim, dependencies: rig_headers))
rigs = declare_dependency(dependencies: optimised_rigs, link_with: static_library('rigs',
  'auth_rig.c', 'cert_rig.c', 'cluster_rig.c', 'config_rig.c', 'consumer_rig.c', 'consumer_rig_calls.c', 'disk_suite.c',
  'docs_rig.c', 'fake_view.c', 'index_rig.c', 'js_worker.c', 'jwt_rig.c', 'msgstore_rig.c', 'notes.c', 'old_archive.c',
  'load_rig.c', 'pipe_client.c', 'pipe_rig.c', 'relay_rig.c', 'replication_rig.c', 'servers_ask.c', 'shards_rig.c', 'sublist_rig.c',
  'suite_rig.c', 'tcp_path.c', 'tls_pair.c', 'tls_rig.c', 'wal_rig.c', 'wire_client.c', 'ws_rig.c',
  include_directories: inc_sim, dependencies: rig_headers, kwargs: quick_to_compile))
# Apart, because it has names of log_rig.c.
raft_rig = declare_dependency(sources: files('raft_rig.c'))

test_main = declare_dependency(dependencies: rigs,
  link_whole: static_library('test_main', 'test_main.c', dependencies: rig_headers, kwargs: quick_to_compile))
# Whole, because nothing calls a test that registers itself.
transport_suites = declare_dependency(link_whole: static_library('transport_suites',
  'socket_suite.c', 'socket_threads.c', 'socket_unix.c', 'suite_many.c', 'transport_suite.c',
  dependencies: rig_headers, kwargs: quick_to_compile))

# The calls that consumer_rig_calls.c takes.
consumer_wraps = declare_dependency(link_args: '-Wl,--wrap=' + ',--wrap='.join([
  'rb_js_stream_propose', 'rb_js_stream_go_on', 'rb_js_stream_go_offline', 'rb_js_defer', 'rb_account_deliver',
  'rb_js_stream_has_other_replicas', 'rb_js_advise', 'rb_js_advise_consumer', 'rb_service_wanted',
  'rb_account_has', 'rb_account_watch', 'rb_account_unwatch', 'rb_account_wanted', 'rb_js_listen', 'rb_account_unlisten']))

# JetStream of one shard by hand, or of several servers in one thread; whole servers.
js_rigs = declare_dependency(dependencies: [sim_common, optimised_rigs, lib_js])
simulated_nodes = declare_dependency(dependencies: [sim_common, optimised_rigs, lib_server])

executable('moving_ringbus', 'moving_ringbus.c', program_files,
  dependencies: [rig_headers.partial_dependency(includes: true), lib_server], link_args: '-Wl,--wrap=rb_shard_turn')
