#!/bin/busybox sh
# guest.sh - the first process of the virtual machines that run.sh boots.
# shellcheck shell=sh
export PATH=/usr/bin:/bin
busybox mkdir -p /proc /sys /dev /tmp
busybox mount -t proc proc /proc
busybox mount -t sysfs sysfs /sys
busybox mount -t devtmpfs dev /dev
busybox modprobe -a virtio_pci virtio_blk crc32c_generic ext4
busybox ip link set lo up
busybox uname -a
busybox mount -t ext4 /dev/vda /tmp &&
    python3 /tests/platforms/serves.py /ringbus -js -sd /tmp/store &&
    python3 /tests/platforms/smoke.py /ringbus &&
    echo "the guest has passed"
busybox poweroff -f
