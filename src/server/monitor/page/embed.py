#!/usr/bin/env python3
"""Writes a page as a C array, with the files that its "@include NAME" lines name: embed.py PAGE OUTPUT NAME."""

import pathlib
import re
import sys


def main() -> None:
    source, target, name = pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]), sys.argv[3]
    data = re.sub(rb"^@include (\S+)\s*\n", lambda found: source.with_name(found[1].decode()).read_bytes(), source.read_bytes(), flags=re.M)
    lines = [", ".join("0x%02x" % byte for byte in data[at:at + 16]) + "," for at in range(0, len(data), 16)]
    with open(target, "w", encoding="ascii") as file:
        file.write("#include <stddef.h>\n")
        file.write("extern const unsigned char %s[];\nextern const size_t %s_len;\n" % (name, name))
        file.write("const unsigned char %s[] = {\n%s\n};\n" % (name, "\n".join(lines)))
        file.write("const size_t %s_len = %d;\n" % (name, len(data)))


if __name__ == "__main__":
    main()
