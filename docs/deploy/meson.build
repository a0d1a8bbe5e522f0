# Files that are installed beside the program and the library.
install_man('ringbus.1')
install_data('../../LICENSE', 'ringbus.conf', 'cluster.conf', 'ringbus-cluster.conf', 'prometheus.yml', 'prometheus-cluster.yml', 'prometheus-rules.yml',
  install_dir: get_option('datadir') / 'doc' / 'ringbus')
install_subdir('..', strip_directory: true, exclude_files: 'deploy/meson.build', install_dir: get_option('datadir') / 'doc' / 'ringbus')
# activate-monitor.sh looks for its drop-in beside itself.
install_data('activate-monitor.sh', 'restart-cluster.sh', 'swap-cluster.sh', 'ringbus-monitor.conf', install_dir: get_option('datadir') / 'ringbus')
install_data('grafana/server.json', 'grafana/jetstream.json', 'grafana/cluster.json',
  install_dir: get_option('datadir') / 'ringbus' / 'grafana')
if get_option('nats_server')
  install_symlink('nats-server', pointing_to: 'ringbus', install_dir: get_option('bindir'))
endif

# The unit with the path of the program; systemd searches /usr/local/lib and /usr/lib.
configure_file(input: 'ringbus.service', output: 'ringbus.service', capture: true, install: true,
  install_dir: get_option('prefix') / 'lib/systemd/system',
  command: ['sed', 's|/usr/local/bin/|' + get_option('prefix') / get_option('bindir') + '/|', '@INPUT@'])

# For find_package(ringbus). The paths begin at the file itself, so that an installed tree may be moved.
up = ''
foreach part : (get_option('libdir') / 'cmake/ringbus').split('/')
  up += '/..'
endforeach
cmake = configuration_data({
  'VERSION': meson.project_version(),
  'PREFIX': '${CMAKE_CURRENT_LIST_DIR}' + up,
  'LIBDIR': get_option('libdir'),
  'INCLUDEDIR': get_option('includedir'),
})
foreach name : ['ringbusConfig.cmake', 'ringbusConfigVersion.cmake']
  configure_file(input: name + '.in', output: name, configuration: cmake, install_dir: get_option('libdir') / 'cmake/ringbus')
endforeach
