lib_mqtt_static = static_library('rbmqtt',
  'wire/message.c', 'wire/packet.c', 'wire/sparkplug.c', 'wire/topic.c',
  'js/lane.c', 'js/request.c', 'js/streams.c',
  'session/account.c', 'session/check.c', 'session/consumer.c', 'session/deliver.c', 'session/held.c', 'session/mark.c', 'session/owner.c',
  'session/publish.c', 'session/queues.c', 'session/record.c', 'session/restore.c', 'session/retained.c', 'session/session.c',
  'session/subscribe.c', 'session/sweep.c', 'session/watch.c', 'session/will.c', 'session/write.c',
  'client/client.c', 'client/mqtt.c',
  include_directories: [inc_public, inc_base, inc_proto, inc_auth, inc_jwt, inc_tls, inc_core, inc_mqtt],
  dependencies: [lib_core, dep_jansson, dep_sodium])
lib_mqtt = declare_dependency(link_with: lib_mqtt_static, include_directories: [inc_public, inc_mqtt],
  dependencies: lib_core)
