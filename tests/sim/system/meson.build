# Whole servers with routes, replication links and JetStream (tests/sim/README.md).
system_libraries = [lib_server, lib_transport, lib_core, lib_base]
system_world = declare_dependency(
  link_whole: static_library('systemworld', 'servers.c', 'disks.c', 'faults.c', 'client.c', 'workload.c', 'answers.c', 'jobs.c', 'values.c',
    'check.c', 'ledger.c', 'edge.c', 'copies.c', 'devices.c', 'devices_faults.c', 'mqtt_client.c', 'uploads.c', 'uploads_changes.c', 'listing.c',
    include_directories: [inc_support, include_directories('..')], dependencies: system_libraries),
  include_directories: include_directories('..'), dependencies: [rig['seed'], rig['node'], rig['disk_copy'], system_libraries])
ringbus_sim_system = executable('ringbus_sim_system', 'main.c', 'run.c', dependencies: [rig['sweep'], system_world])
