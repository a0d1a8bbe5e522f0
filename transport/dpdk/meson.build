# The driver over DPDK: DPDK from its package, lwIP from its source with our options (lwipopts.h).
dep_dpdk = dependency('libdpdk', version: '>=22.11', include_type: 'system', required: get_option('dpdk'))
dpdk_objects = []
# The sender needs neither, so the tests of every build simulate it.
dpdk_sender_sources = files('tcp/buffer.c', 'tcp/congestion.c', 'tcp/flights.c', 'tcp/path.c', 'tcp/sender.c')
if not dep_dpdk.found()
  dpdk_sources = files('absent.c')
  subdir_done()
endif

lwip = meson.project_source_root() / get_option('lwip')
if not import('fs').is_file(lwip / 'src/core/tcp.c')
  error('no source of lwIP in ' + lwip + ': "./dev build dpdk" fetches it, or -Dlwip=DIRECTORY says where it is')
endif
lwip_copy = meson.current_build_dir() / 'lwip'
run_command(files('thread_local.sh'), lwip / 'src', lwip_copy, check: true)
lwip_sources = []
foreach name : ['core/def', 'core/inet_chksum', 'core/ip', 'core/mem', 'core/netif', 'core/pbuf', 'core/tcp', 'core/tcp_in',
                'core/tcp_out', 'core/ipv4/etharp', 'core/ipv4/icmp', 'core/ipv4/ip4', 'core/ipv4/ip4_addr', 'netif/ethernet',
                'core/ipv6/ethip6', 'core/ipv6/icmp6', 'core/ipv6/ip6', 'core/ipv6/ip6_addr', 'core/ipv6/mld6', 'core/ipv6/nd6']
  lwip_sources += files(lwip_copy / name + '.c')
endforeach
# With TLS descriptors (gnu2), the compiler need not save registers to reach a thread-local variable.
lwip_args = hot_args + ['-isystem' + lwip_copy / 'include', '-I' + meson.current_source_dir()] + cc.get_supported_arguments('-mtls-dialect=gnu2')
# lwIP shifts bytes into the sign of an int when it reads timestamps.
lib_lwip_static = static_library('rblwip', lwip_sources, c_args: lwip_args + ['-w', '-fwrapv'], include_directories: inc_public)
dep_dpdk = declare_dependency(dependencies: [dep_dpdk, cc.find_library('rte_net_bond')])
lib_dpdk_static = static_library('rbdpdk', 'transport.c', 'listen.c', 'conn.c', 'stack.c', 'interface.c', 'handshake.c', 'stream.c',
  'cookie.c', 'memory.c', 'packet.c', dpdk_sender_sources, 'port/capture.c', 'port/cards.c', 'port/eal.c', 'port/fit.c', 'port/frame.c', 'port/open.c',
  'port/pci.c', 'port/receive.c', 'port/rss.c', 'port/start.c', 'port/transmit.c', 'port/watch.c',
  c_args: lwip_args, include_directories: [inc_public, inc_base, inc_transport],
  dependencies: [dep_dpdk, dep_xxhash, dep_threads], link_with: lib_lwip_static)
dpdk_objects = [lib_dpdk_static, lib_lwip_static]
dep_dpdk_whole = dep_dpdk
dep_dpdk = dep_dpdk.partial_dependency(link_args: true, links: true) # its compiler options are for us alone
dpdk_sources = []
