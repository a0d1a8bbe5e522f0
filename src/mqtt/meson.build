libraries += {'src/mqtt': {
  'uses': ['core'],
  'rooms': {
    'wire': ['message.c', 'packet.c', 'sparkplug.c', 'topic.c'],
    'js': ['lane.c', 'request.c', 'streams.c'],
    'session': ['account.c', 'check.c', 'consumer.c', 'deliver.c', 'held.c', 'mark.c', 'owner.c', 'publish.c', 'queues.c', 'record.c',
      'restore.c', 'retained.c', 'session.c', 'subscribe.c', 'sweep.c', 'watch.c', 'will.c', 'write.c'],
    'client': ['client.c', 'mqtt.c'],
  },
}}
