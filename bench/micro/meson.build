executable('bench_parse', 'bench_parse.c', dependencies: [lib_proto, lib_base],
  build_by_default: false)
executable('bench_perms', 'bench_perms.c', dependencies: [lib_core, lib_base],
  build_by_default: false)
executable('bench_tls', 'bench_tls.c', '../../tests/support/tls_pair.c', dependencies: lib_tls,
  include_directories: include_directories('../../tests/support'),
  c_args: '-DRB_SOURCE_DIR="' + meson.project_source_root() + '"', build_by_default: false)
executable('bench_transport', 'bench_transport.c', dependencies: lib_transport, build_by_default: false)
executable('bench_js_consumer', 'bench_js_consumer.c', '../../tests/support/consumer_rig.c', '../../tests/support/consumer_rig_calls.c',
  dependencies: [optimised_rigs, consumer_wraps, lib_js], build_by_default: false)
executable('bench_index', 'bench_index.c', dependencies: lib_storage, build_by_default: false)
executable('bench_wal', 'bench_wal.c', dependencies: lib_storage, build_by_default: false)
executable('bench_msgstore', 'bench_msgstore.c', dependencies: lib_storage, build_by_default: false)
executable('bench_js_publish', 'bench_js_publish.c', dependencies: js_rigs, build_by_default: false)
executable('bench_js_interest', 'bench_js_interest.c', dependencies: js_rigs, build_by_default: false)
