libraries += {'src/base': {
  'dependencies': [dep_uring, dep_xxhash, dep_threads, dep_m],
  'rooms': {
    '.': ['addr.c', 'base64.c', 'block.c', 'budget.c', 'buf.c', 'check.c', 'chore.c', 'crc32c.c', 'descriptors.c', 'duration.c', 'env.c', 'files.c',
      'log.c', 'log_batch.c', 'machine.c', 'map.c', 'mem.c', 'metric.c', 'nuid.c', 'ordered.c', 'out.c', 'ring.c', 'shortage.c', 'slab.c', 'slice.c', 'steps.c',
      'subject_set.c', 'time_text.c', 'typed.c', 'utf8.c', 'wheel.c', 'work.c', 'zone.c'],
  },
}}
