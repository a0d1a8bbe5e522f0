lib_json_static = static_library('rbjson',
  'doc.c', 'doc_read.c', 'doc_walk.c', 'doc_write.c', 'syntax.c', 'tree.c', 'write.c',
  include_directories: [inc_public, inc_base, inc_json],
  dependencies: [lib_base, dep_jansson])
lib_json = declare_dependency(link_with: lib_json_static, include_directories: inc_json, dependencies: lib_base)
