# Fuzz targets, each with a folder in corpus/. With -Dfuzz libFuzzer drives them; else replay.c runs what the folder has.
if get_option('fuzz') and cc.get_id() != 'clang'
  error('libFuzzer needs Clang: CC=clang meson setup -Dfuzz=true')
endif
fuzz_targets = {
  'parse': lib_proto,
  'route': lib_proto,
  'gateway': lib_cluster,
  'lane': lib_cluster,
  'link': simulated_nodes,
  'connect': lib_proto,
  'header': lib_proto,
  'proxy': lib_proto,
  'subject': lib_proto,
  'transform': lib_proto,
  'perms': lib_core,
  'http': lib_proto,
  'http_response': lib_proto,
  'http_client': lib_server,
  'ocsp': lib_server,
  'tls_hello': lib_tls,
  'tls_record': lib_tls,
  'ws': lib_proto,
  'mqtt': lib_mqtt,
  'trace_header': lib_proto,
  'nkey': lib_auth,
  'jwt': lib_core,
  'conf': lib_server,
  'monitor': lib_server,
  'gojson': [lib_proto, dep_jansson],
  's2': lib_proto,
  'archive': lib_js,
  'objects': lib_js,
  'natsstore': [lib_js, dep_jansson],
  'js_doc': lib_js,
  'js_api': js_rigs,
  'peers': voters_world,
  'wal': lib_storage,
  'segment': lib_storage,
  'checkpoint': lib_storage,
  's3_xml': lib_storage,
}
if get_option('fuzz')
  fuzz_driver = declare_dependency(compile_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
else
  fuzz_driver = declare_dependency(link_whole: static_library('replay', 'replay.c', include_directories: inc_public),
    dependencies: lib_base)
endif
fuzzers = []
foreach name, lib : fuzz_targets
  fuzzers += executable('fuzz_' + name, 'fuzz_' + name + '.c', dependencies: [rigs, lib, fuzz_driver], kwargs: quick_to_compile,
    build_by_default: get_option('sanitizers') == 'address' or get_option('b_coverage'))
endforeach
alias_target('fuzzers', fuzzers)
