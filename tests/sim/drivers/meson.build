# The simulated network and disk, behind the seams transport.h and disk.h.
inc_tests = include_directories('../..')
sim_drivers = declare_dependency(include_directories: inc_tests, link_with: static_library('simdrivers',
  'disk.c', 'disk_faults.c', 'disk_moves.c', 'disk_names.c', 'disk_ops.c', 'net.c', 'net_cable.c', 'net_lane.c', 'net_link.c', 'net_transport.c',
  include_directories: [inc_tests, inc_public, inc_base, inc_transport], implicit_include_directories: false))
