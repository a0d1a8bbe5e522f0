#!/usr/bin/env python3
"""Each variable of lwIP is thread-local: shards that shared one would corrupt each other's connections now and then.

  thread_local.py ARCHIVE
"""

import re
import subprocess
import sys

table = subprocess.run(["objdump", "-t", sys.argv[1]], capture_output=True, check=True, text=True).stdout
symbols = [(section, name) for section, name in re.findall(r"^\w+ .{7} (\S+)\t\w+ +(?:\.hidden )?(\S+)$", table, re.M) if name != section]
own = [name for section, name in symbols if section in (".tbss", ".tdata")]
shared = [name for section, name in symbols if re.match(r"\.bss|\.data(?!\.rel\.ro)|\*COM\*", section)]
assert "rb_lwip_tcp_active_pcbs" in own, "the table of symbols was not understood"
assert not shared, "transport/dpdk/thread_local.sh misses: %s" % shared
print("thread_local: %d variables" % len(own))
