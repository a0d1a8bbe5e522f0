lib_core_static = static_library('rbcore',
  'about.c', 'account.c', 'client.c', 'client_info.c', 'conn.c', 'conn_input.c', 'core.c', 'deliver.c',
  'deliver_special.c', 'deliver_write.c', 'gates.c', 'identity.c', 'imports.c', 'latency.c', 'latency_far.c',
  'link.c', 'link_out.c', 'link_s2.c', 'link_tls.c', 'link_ws.c', 'mapping.c', 'ops.c', 'out.c', 'perms.c',
  'rejudge.c', 'responses.c', 'service.c', 'settle.c', 'stall.c', 'sublist.c', 'sublist_heap.c', 'sublist_match.c', 'sublist_nodes.c',
  'sublist_walk.c', 'top.c', 'trace.c', 'trace_far.c', 'visit.c', 'wire_log.c',
  include_directories: [inc_public, inc_base, inc_proto, inc_auth, inc_tls, inc_core],
  dependencies: [lib_proto, lib_auth, lib_tls, lib_base])
lib_core = declare_dependency(link_with: lib_core_static, include_directories: [inc_public, inc_core],
  dependencies: [lib_proto, lib_auth, lib_tls, lib_base])
