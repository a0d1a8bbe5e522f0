#!/bin/sh
# thread_local.sh FROM TO - copies lwIP's source and makes its variables thread-local, so that each shard has a TCP stack.
# A variable that this misses would be shared between shards: tests/unit/thread_local.py looks for one in the library.
set -eu

from=$1 to=$2
rm -rf "$to"
mkdir -p "$to"
cp -pR "$from/core" "$from/netif" "$from/include" "$to"
cd "$to"

# edit FILE SED-ARGUMENT...: keeps the file's time, so that a new configuration compiles nothing again.
edit() {
    file=$1
    shift
    sed -E -i "$@" "$file"
    touch -r "$from/$file" "$file"
}

# Two variables cannot become thread-local. The ARP table is too large to give to every thread of a program, so stack.c
# allocates it. tcp_pcb_lists holds addresses of thread-local variables, which are not constants, so it becomes a macro.
edit core/ipv4/etharp.c \
    -e 's/^static struct etharp_entry arp_table\[ARP_TABLE_SIZE\];/RB_LWIP_ARP_TABLE(struct etharp_entry);/' \
    -e 's/\barp_table\[/((struct etharp_entry *)rb_lwip_neighbours)[/g'
edit core/tcp.c \
    -e '/^struct tcp_pcb \*\*const tcp_pcb_lists/,/\};/d' \
    -e 's/\btcp_pcb_lists\b/RB_LWIP_PCB_LISTS/g'

type='(struct|union) \w+|[us][0-9]+_t|tcpwnd_size_t|netif_addr_idx_t|ip6_addr_t'
for file in core/ip.c core/netif.c core/tcp.c core/tcp_in.c core/ipv4/etharp.c core/ipv4/ip4.c core/ipv6/nd6.c; do
    edit "$file" -e "s/^(static )?(($type) \*?\w+(, \w+| = \w+|\[\w+\])?;)/\1_Thread_local \2/"
done
for file in core/ipv4/ip4_addr.c core/ipv6/ip6_addr.c core/ipv6/nd6.c; do
    edit "$file" -e 's/^( +static) (char str|s8_t last_router)/\1 _Thread_local \2/'
done
for file in include/lwip/ip.h include/lwip/netif.h include/lwip/priv/tcp_priv.h include/lwip/priv/nd6_priv.h; do
    edit "$file" -e "s/^extern (($type) \*?\w+(\[\])?;)/extern _Thread_local \1/"
done
