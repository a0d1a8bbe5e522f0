libraries += {'src/cluster': {
  'uses': ['core'],
  'rooms': {
    'link': ['cert.c', 'compress.c', 'dialer.c', 'endpoint.c', 'holds.c', 'interest.c', 'link.c', 'login.c', 'lookup.c', 'marks.c', 'message.c',
      'opening.c', 'replay.c', 'round.c'],
    'gateway': ['dial.c', 'gateway.c', 'gateways.c', 'handshake.c', 'interest.c', 'jetstream.c', 'messages.c', 'replies.c'],
    'members': ['dedicated.c', 'discovery.c', 'distant.c', 'gateway_table.c', 'members.c', 'names.c', 'peers.c', 'renew.c'],
    'route': ['conflict.c', 'dial.c', 'discover.c', 'handshake.c', 'info.c', 'interest.c', 'messages.c', 'move.c', 'permissions.c',
      'retire.c', 'route.c', 'routes.c', 'urls.c'],
    'replication': ['frame.c', 'hello.c', 'inflow.c', 'link.c', 'outbound.c', 'outflow.c', 'replicator.c', 'tunnel.c'],
    'leaf': ['announce.c', 'binding.c', 'domain.c', 'handshake.c', 'imports.c', 'leads.c', 'leaf.c', 'leafs.c', 'login.c', 'messages.c',
      'permissions.c', 'remote.c', 'table.c', 'translate.c'],
    '.': ['cluster.c'],
  },
}}
