# Whole servers with routes, replication links and JetStream (tests/sim/README.md).
ringbus_sim_system = executable('ringbus_sim_system', 'run.c', 'servers.c', 'hurt.c', 'workload.c', 'answers.c', 'jobs.c', 'values.c',
  'check.c', 'ledger.c', 'edge.c', 'copies.c', 'devices.c', 'devices_faults.c', 'mqtt_client.c', 'uploads.c', 'uploads_changes.c', 'listing.c', 'leads.c',
  'bucket.c', 'objects.c',
  dependencies: simulated_nodes)
