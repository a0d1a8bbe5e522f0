# Whole servers with routes, replication links and JetStream (tests/sim/README.md).
ringbus_sim_system = executable('ringbus_sim_system', 'main.c', 'run.c', 'servers.c', 'disks.c', 'faults.c', 'client.c', 'workload.c',
  'answers.c', 'jobs.c', 'values.c', 'check.c', 'ledger.c', 'edge.c', 'copies.c', '../sweep.c', '../seed.c', '../cluster/node.c', '../../support/disk_copy.c',
  'devices.c', 'devices_faults.c', 'mqtt_client.c',
  include_directories: include_directories('..', '../../support'), dependencies: [lib_server, lib_transport, lib_core, lib_base])
