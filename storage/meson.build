libraries += {'storage': {
  'uses': ['base'],
  'dependencies': [dep_lz4, dep_crypto, dep_curl_headers, dep_jansson],
  'rooms': {
    'disk': ['choose.c', 'file.c', 'handles.c', 'posix.c', 'shadow.c', 'uring.c'],
    'crypt': ['convert.c', 'crypt.c', 'crypt_file.c', 'crypt_pages.c', 'crypt_scratch.c', 'seal.c'],
    'bucket': ['check.c', 'credentials.c', 'fetch.c', 'libcurl.c', 'renew.c', 'reply.c', 'request.c', 's3.c', 'sign.c', 'source.c', 'xml.c'],
    'log': ['cache.c', 'carry.c', 'files.c', 'format.c', 'newest.c', 'read.c', 'recover.c', 'recover_find.c', 'recover_scan.c', 'recover_window.c',
      'overlap.c', 'sizes.c', 'supply.c', 'wal.c', 'wal_index.c', 'wal_info.c', 'wal_options.c', 'wipe.c'],
    'index': ['ahead.c', 'chunks.c', 'columns.c', 'cursor.c', 'filter.c', 'index.c', 'index_clear.c', 'index_load.c', 'index_query.c', 'pages.c',
      'pages_cache.c', 'pages_load.c', 'pages_memory.c', 'pages_spill.c', 'pages_wipe.c', 'postings.c', 'rest.c', 'runs.c', 'scan.c',
      'sequences.c', 'subjects.c'],
    'store': ['checkpoint.c', 'compact.c', 'frames.c', 'msgstore.c', 'packed.c', 'segment.c', 'store_cache.c', 'store_checkpoint.c',
      'store_clear.c', 'store_discard.c', 'store_fetch.c', 'store_files.c', 'store_grow.c', 'store_head.c', 'store_holes.c', 'store_home.c',
      'store_index.c', 'store_io.c', 'store_life.c', 'store_mark.c', 'store_mend.c', 'store_move.c', 'store_open.c', 'store_pack.c', 'store_pages.c',
      'store_parts.c', 'store_pin.c', 'store_place.c', 'store_recover.c', 'store_remote.c', 'store_replay.c', 'store_rest.c', 'store_slot.c',
      'store_stage.c', 'store_tidy.c', 'store_view.c', 'store_wipe.c'],
  },
}}
