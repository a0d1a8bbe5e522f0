# Programs on nats.c. The gate does not run them, so the sanitizer builds leave them out.
dep_libnats = dependency('libnats', required: false)
if dep_libnats.found()
  plain = get_option('sanitizers') == 'none'
  alias_target('nats_c',
    executable('interop', 'c/interop.c', 'c/interop_mesh.c', 'c/interop_server.c',
      c_args: '-DSTACKS="@0@"'.format(meson.project_source_root() / 'tests/support/stacks.sh'),
      dependencies: [dep_libnats, dep_threads], build_by_default: plain),
    executable('login', 'c/login.c', dependencies: dep_libnats, build_by_default: plain),
    executable('jetstream', 'c/jetstream.c', dependencies: dep_libnats, build_by_default: plain))
endif
