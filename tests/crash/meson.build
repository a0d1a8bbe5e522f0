# Real disks, real SIGKILL (docs/testing.md).
executable('wal_kill', 'wal_kill.c',
  include_directories: include_directories('../support'), dependencies: [rig['log_rig'], lib_storage])
