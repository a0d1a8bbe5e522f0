# The scripts of docs/deploy, run against fakes.
test('activate-monitor', find_program('activate_monitor.sh'), suite: 'deploy', timeout: 120)
# The installed files, and projects that use them.
if get_option('sanitizers') == 'none' and not get_option('fuzz')
  test('install', find_program('install.sh'), suite: 'deploy', timeout: 600, is_parallel: false,
    args: [meson.project_build_root(), meson.project_source_root(), meson.current_build_dir() / 'install'])
endif
