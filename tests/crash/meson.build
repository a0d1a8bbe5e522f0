# Real disks, real SIGKILL (docs/internals/testing.md).
executable('wal_kill', 'wal_kill.c', dependencies: [optimised_rigs, lib_storage])
