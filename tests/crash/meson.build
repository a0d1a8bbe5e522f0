# Real disks, real SIGKILL (docs/testing.md). In the build folder, which is rarely on a tmpfs.
wal_kill = executable('wal_kill', 'wal_kill.c', '../support/log_rig.c',
  include_directories: include_directories('../support'), dependencies: lib_storage)
test('wal_kill', wal_kill, args: ['--rounds', '20'], suite: 'crash', timeout: 120, workdir: meson.current_build_dir())
# The binary itself (it is made after this folder; tests run when all is built).
test('js_kill', find_program('python3'), suite: 'crash', timeout: 180, workdir: meson.current_build_dir(),
  args: [files('js_kill.py'), '--rounds', '5', '--server', meson.project_build_root() / 'ringbus'])
test('cluster_faults', find_program('python3'), suite: 'crash', timeout: 180, workdir: meson.current_build_dir(),
  args: [files('cluster_faults.py'), '--server', meson.project_build_root() / 'ringbus'])
# Three servers in network namespaces, where the rights for those are there.
test('js_matrix', find_program('python3'), suite: 'crash', timeout: 600, workdir: meson.current_build_dir(), is_parallel: false,
  args: [files('js_matrix.py'), '--short', '--server', meson.project_build_root() / 'ringbus'])
test('js_cluster', find_program('python3'), suite: 'crash', timeout: 300, workdir: meson.current_build_dir(), is_parallel: false,
  args: [files('js_cluster.py'), '--seconds', '20', '--server', meson.project_build_root() / 'ringbus'])
# Full and slow disks: file systems in images, where the rights for a mount are there.
test('js_disk', find_program('python3'), suite: 'crash', timeout: 600, workdir: meson.current_build_dir(), is_parallel: false,
  args: [files('js_disk.py'), '--server', meson.project_build_root() / 'ringbus'])
# Little memory: cgroups, where the rights for one are there.
test('js_memory', find_program('python3'), suite: 'crash', timeout: 400, workdir: meson.current_build_dir(), is_parallel: false,
  args: [files('js_memory.py'), '--server', meson.project_build_root() / 'ringbus'])
