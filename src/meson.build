# Makes each entry of `libraries` a static library, and lib_NAME the dependency on it. A library sees the headers of those that it uses.
# The compiler gets each room as one generated file, so it starts and reads the headers once for all files of the room.

# No publish or delivery passes these rooms. Where the others have -O2, they have -O1, which compiles in 0.7 of the time.
cold_rooms = ['auth', 'jwt', 'storage-bucket', 'cluster-members', 'js-snapshot', 'js-meta', 'js-request', 'js-backup', 'js-natsstore',
              'js-takeover', 'js-control', 'server-text', 'server-http', 'server-grammar', 'server-config', 'server-collect',
              'server-ocsp', 'server-node', 'server-monitor', 'server-resolver', 'server-system', 'server-diagnose',
              'server-process']

all_objects = []
foreach folder, library : libraries
  name = folder.split('/')[-1]
  sources = [library.get('sources', [])]
  cold_sources = []
  foreach room, names : library['rooms']
    title = room == '.' ? name : f'@name@-@room@'
    includes = []
    units = []
    foreach file : names
      path = room == '.' ? file : room / file
      includes += f'#include "@path@"'
      units += '..' / folder / path
    endforeach
    if not get_option('by_file')
      units = configure_file(input: 'room.c.in', output: f'room-@title@.c', configuration: {'includes': '\n'.join(includes)})
    endif
    if title in cold_rooms and get_option('optimization') == '2'
      cold_sources += units
    else
      sources += units
    endif
  endforeach

  needs = []
  foreach other : library.get('uses', [])
    needs += get_variable('lib_' + other)
  endforeach
  needs += library.get('dependencies', [])
  headers = [inc_public, get_variable('inc_' + name)]
  c_args = library.get('c_args', [])
  settings = {'dependencies': needs, 'implicit_include_directories': false,
              'include_directories': [headers, include_directories('..' / folder)]}
  cold = []
  if cold_sources.length() > 0
    cold = static_library(f'rb@name@_cold', cold_sources, c_args: c_args, kwargs: settings, override_options: 'optimization=1',
      build_by_default: false).extract_all_objects(recursive: false)
  endif
  all_objects += static_library('rb' + name, sources, objects: cold, c_args: [c_args, hot_args], kwargs: settings)
  set_variable('lib_' + name, declare_dependency(link_with: [library.get('link_with', []), all_objects[-1]],
    include_directories: headers, dependencies: needs))
endforeach
all_objects += dpdk_objects
