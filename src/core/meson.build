libraries += {'src/core': {
  'uses': ['jwt', 'tls'],
  'rooms': {
    'sublist': ['heap.c', 'interest.c', 'interest_match.c', 'interest_memory.c', 'interest_slots.c', 'match.c', 'nodes.c', 'result.c',
      'sublist.c', 'walk.c'],
    '.': ['token_buckets.c', 'core.c', 'gates.c', 'loads.c', 'survey.c', 'throttled_users.c', 'top.c'],
    'account': ['account.c', 'bindings.c', 'copy.c', 'domain.c', 'exempt.c', 'imports.c', 'leaf_interest.c',
      'mapping.c', 'perms.c', 'records.c', 'replies.c', 'share.c', 'subscribe.c'],
    'conn': ['admit.c', 'buffers.c', 'client_info.c', 'codec.c', 'codec_out.c', 'codec_s2.c', 'codec_tls.c', 'codec_ws.c', 'conn.c',
      'errors.c', 'feeders.c', 'input.c', 'lead_fence.c', 'output.c', 'refusals.c', 'responses.c', 'sockets.c', 'stall.c', 'subs.c',
      'throttle.c', 'verdict.c', 'visit.c', 'watermark.c', 'wire_log.c'],
    'deliver': ['deliver.c', 'delivery.c', 'extension.c', 'handover.c', 'internal.c', 'latency.c', 'latency_remote.c', 'leafs.c',
      'letter_guard.c', 'own.c', 'pass_on.c', 'peers.c', 'publisher.c', 'repeats.c', 'request.c', 'request_info.c', 'response.c', 'service.c', 'trace.c', 'trace_remote.c',
      'way.c'],
    'client': ['about.c', 'callout.c', 'client.c', 'login.c', 'login_jwt.c', 'migrate.c', 'ops.c', 'orders.c', 'pending.c', 'reached_limits.c',
      'revalidate.c', 'rights.c', 'settle.c', 'setup.c', 'update.c', 'write_msg.c'],
  },
}}
