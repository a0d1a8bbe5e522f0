# Real disks, real SIGKILL (docs/testing.md).
executable('wal_kill', 'wal_kill.c', '../support/log_rig.c',
  include_directories: include_directories('../support'), dependencies: lib_storage)
