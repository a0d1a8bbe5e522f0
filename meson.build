project('ringbus', 'c',
  version: '0.6.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0.0',
  default_options: ['c_std=gnu2x', 'warning_level=2', 'b_pie=true', 'optimization=2', 'debug=false', 'b_ndebug=false',
                    'default_library=static', 'b_staticpic=true'])

cc = meson.get_compiler('c')
if not cc.version().version_compare({'gcc': '>=16', 'clang': '>=22'}.get(cc.get_id(), '<0'))
  error('ringbus needs GCC 16 or Clang 22, and this is', cc.get_id(), cc.version() + ': name another compiler in CC')
endif

args = ['-D_GNU_SOURCE', '-fno-omit-frame-pointer', '-Wshadow', '-Wstrict-prototypes', '-Wmissing-prototypes',
        '-Wpointer-arith', '-Wvla', '-Wimplicit-fallthrough', '-Wno-unused-parameter', '-Wno-missing-field-initializers',
        '-fvisibility=hidden', '-DRB_VERSION="' + meson.project_version() + '"']
link_args = []
if meson.is_subproject()
  args += '-Wno-error' # the parent's compiler may know warnings that ours do not
endif
if get_option('sanitizers') == 'address'
  args += ['-fsanitize=address,undefined', '-fno-sanitize-recover=all', '-DRB_SLOW_CHECKS']
  link_args += ['-fsanitize=address,undefined']
  if not get_option('fuzz')
    # UBSan's messages are 7 MB of data in each program, and AddressSanitizer finds the use of a bad pointer, too.
    args += ['-fsanitize-undefined-trap-on-error', '-fno-sanitize=object-size,pointer-overflow']
    link_args += ['-fsanitize-undefined-trap-on-error']
  endif
elif get_option('sanitizers') == 'thread'
  args += ['-fsanitize=thread', '-DRB_SLOW_CHECKS']
  link_args += ['-fsanitize=thread']
elif get_option('slow_checks')
  args += '-DRB_SLOW_CHECKS'
endif
if get_option('sanitizers') != 'none'
  # At -O1 GCC loses the ranges that these warnings need; the optimised builds have them.
  args += cc.get_supported_arguments('-Wno-format-truncation', '-Wno-format-overflow')
endif
if get_option('sanitizers') == 'none' and get_option('hardening')
  args += ['-fstack-protector-strong', '-fstack-clash-protection']
  args += {'x86_64': ['-fcf-protection=full'], 'aarch64': ['-mbranch-protection=standard']}.get(host_machine.cpu_family(), [])
  link_args += ['-Wl,-z,relro,-z,now,-z,noexecstack']
  if get_option('optimization') not in ['0', 'plain']
    args += ['-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=3']
  endif
endif
if get_option('fuzz')
  args += ['-fsanitize=fuzzer-no-link']
endif
# What messages need of -O3: GCC follows `inline`, and vectorizes loops such as WebSocket's mask.
hot_args = []
if cc.get_id() == 'gcc' and get_option('optimization') == '2'
  hot_args = ['--param=max-inline-insns-single=200', '-ftree-vectorize', '-fvect-cost-model=dynamic']
  hot_args += ['-fno-gcse', '-fno-schedule-insns2'] # a tenth of the compiler's time; servers' processors reorder instructions themselves
endif
add_project_arguments(args, language: 'c')
add_project_link_arguments(link_args, language: 'c')

dep_uring = dependency('liburing', version: '>=2.3')
dep_crypto = dependency('libcrypto', version: '>=3.0')
dep_crypt = dependency('libxcrypt')
dep_sodium = dependency('libsodium')
dep_ssl = dependency('libssl', version: '>=3.0')
dep_jansson = dependency('jansson')
dep_xxhash = dependency('libxxhash')
dep_lz4 = dependency('liblz4')
dep_zlib = dependency('zlib')
# A server loads libcurl only if it has object storage (storage/bucket/libcurl.c).
dep_curl_headers = dependency('libcurl', version: '>=7.68').partial_dependency(compile_args: true, includes: true)
dep_threads = dependency('threads')
dep_m = cc.find_library('m', required: false)

# An include path per folder: build/inc/<folder>/<folder> is a link to the folder, so that "<folder>/x.h"
# is found only by the libraries that use that one. A wrong dependency does not compile.
inc_public = include_directories('include')
libraries = {}
foreach folder : ['src/base', 'src/json', 'src/proto', 'src/raft', 'src/auth', 'src/jwt', 'src/tls', 'src/core', 'transport', 'storage',
                  'src/cluster', 'src/js', 'src/mqtt', 'src/server'] # from the bottom up
  name = folder.split('/')[-1]
  run_command('sh', '-c', 'mkdir -p "$1/inc/$2" && ln -sfn "$3" "$1/inc/$2/$2"', 'sh',
    meson.current_build_dir(), name, meson.current_source_dir() / folder, check: true)
  set_variable('inc_' + name, include_directories('inc' / name))
  subdir(folder)
endforeach
subdir('src')
program_files = files('src/server/process/copy_ahead.c', 'src/server/process/main.c',
  'src/server/process/reload_socket.c', 'src/server/process/signals.c')
if not meson.is_subproject() and dependency('cmocka', required: false).found()
  subdir('tests')
  if get_option('sanitizers') == 'none'
    subdir('bench')
  endif
endif

# The binary and the libraries are made of the same objects.
all_deps = [
  dep_uring,
  dep_ssl,
  dep_crypto,
  dep_crypt,
  dep_sodium,
  dep_jansson,
  dep_xxhash,
  dep_lz4,
  dep_zlib,
  dep_threads,
  dep_m,
  dep_dpdk,
]
library_names = ['liburing', 'libssl', 'libcrypto', 'libxcrypt', 'libsodium', 'jansson', 'libxxhash', 'liblz4', 'zlib']
installed = not meson.is_subproject()
exe_ringbus = executable('ringbus', program_files,
  dependencies: [lib_server], include_directories: [inc_base, inc_core], install: installed, build_by_default: installed)
if get_option('static_program')
  # From objects, since a library of this project would bring its shared dependencies along.
  static_objects = [exe_ringbus.extract_all_objects(recursive: false)]
  foreach library : all_objects
    static_objects += library.extract_all_objects(recursive: true)
  endforeach
  static_deps = [dep_threads, dep_m]
  foreach name : library_names
    static_deps += dependency(name, static: true)
  endforeach
  executable('ringbus-static', 'src/server/process/static.c', objects: static_objects, dependencies: static_deps,
    include_directories: [inc_public, inc_storage], pie: false, c_args: '-fPIE', link_args: '-static-pie')
endif
if installed
  test('manual', find_program('tests/docs.py'), args: [meson.project_source_root(), exe_ringbus], suite: 'quick', timeout: 0)
endif
if get_option('sanitizers') == 'none' and not get_option('fuzz')
  lib_ringbus = both_libraries('ringbus', link_whole: all_objects, dependencies: all_deps,
    link_args: '-Wl,-z,nodelete', # a name lookup may outlive its server, so dlclose() must leave the code
    version: meson.project_version(), soversion: '0', install: installed, build_by_default: installed)
  # A parent project links the static library: its program needs nothing of ours where it is installed.
  meson.override_dependency('ringbus', declare_dependency(link_with: lib_ringbus.get_static_lib(),
    include_directories: inc_public, dependencies: all_deps))
  if installed
    alias_target('shipped', exe_ringbus, lib_ringbus.get_shared_lib(), lib_ringbus.get_static_lib())
    test('exported', find_program('tests/unit/exported.py'), suite: 'quick',
      args: [lib_ringbus.get_shared_lib(), lib_ringbus.get_static_lib(), files('include/ringbus/ringbus.h', 'include/ringbus/auth.h')])
    if get_option('hardening')
      test('hardened', find_program('tests/deploy/hardened.sh'), suite: 'quick', args: [exe_ringbus, lib_ringbus.get_shared_lib()])
    endif
    install_headers('include/ringbus/ringbus.h', 'include/ringbus/auth.h', subdir: 'ringbus')
    # As Requires.private, the libraries' own development packages would be needed even to link the shared one.
    private_libs = run_command('pkg-config', '--static', '--libs', library_names, dep_dpdk.found() ? 'libdpdk' : [], check: false)
    import('pkgconfig').generate(name: 'ringbus', description: 'NATS server to embed', libraries: ['-L${libdir}', '-lringbus'],
      libraries_private: private_libs.stdout().split() + ['-pthread', '-lm'],
      variables: {'gomodule': '${prefix}' / get_option('datadir') / 'ringbus/go'})
    install_subdir('packaging/go', install_dir: get_option('datadir') / 'ringbus')
    subdir('docs/deploy')
  endif
endif
