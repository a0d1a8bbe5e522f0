libraries += {'src/proto': {
  'uses': ['json'],
  'dependencies': [dep_crypto, dep_zlib],
  'rooms': {
    '.': ['connect.c', 'encode.c', 'header.c', 'http.c', 'info.c', 'node_hash.c', 'origin.c', 'parse.c', 'proxy.c', 'publisher_header.c', 'redact.c', 'reserved.c',
      'route_encode.c', 'route_parse.c', 's2.c', 's2_pack.c', 'subject.c', 'trace_header.c', 'transform.c', 'transform_apply.c',
      'transform_reverse.c', 'ws.c', 'ws_deflate.c', 'ws_upgrade.c'],
  },
}}
