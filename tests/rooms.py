#!/usr/bin/env python3
"""Which room may use which: compares the includes and the calls of each library with its file ROOMS. It also refuses a tag
that names two things, a prefix outside its room, and a shared struct that has outgrown its bound.

  rooms.py SOURCE_FOLDER BUILD_FOLDER

Calls are read from the symbols of the built objects, so a function that a lower header declares cannot hide one.
"""
import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

INCLUDE = re.compile(r'^#include "([^"]+)"', re.MULTILINE)
LIBRARY = re.compile(r"'(src/\w+|storage|transport)'")
TAG = re.compile(r'\b(?:struct|union|enum) (\w+) \{')
WITHOUT_OBJECT = {'room-transport-dpdk'}  # optional, and compiled file by file (transport/dpdk/meson.build)
# Each of these words has one sense: only this room defines types and functions that begin with it, after rb_ or rb_js_.
PREFIXES = {'remote': 'src/js/remote', 'growth': 'src/js/stream', 'held': 'src/js/applied', 'bucket': 'storage/bucket', 'marker': 'src/js/takeover'}
PREFIXED = re.compile(rf'^(?:struct|enum|\w[^\n(;=]*?)[ *](rb_(?:js_)?({"|".join(PREFIXES)})s?(?:_\w+)?)(?: \{{| :|\([^;{{]*\{{)', re.MULTILINE)
# The structs that many rooms include, with their most members. A feature keeps its state in a struct of its own.
MEMBERS_MAX = {
    ('src/core/core.h', 'rb_core'): 80,
    ('src/core/conn/conn.h', 'rb_conn'): 55,
    ('src/core/conn/conn.h', 'rb_conn_client'): 60,
    ('src/js/js.h', 'rb_js'): 55,
    ('src/js/stream/stream.h', 'rb_js_stream'): 55,
}
ADVICE = 'Move the function to a room that both may use, or let the upper room do the calling.'


def read_rooms(folder: Path) -> dict[str, list[str]]:
    """The rooms of a library from the bottom up, each with the rooms that it may include. Empty: it is one room."""
    path = folder / 'ROOMS'
    rooms: dict[str, list[str]] = {}
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else [], 1):
        if line.strip() == '' or line.startswith('#'):
            continue
        fields = [field.strip() for field in line.split('|')]
        if len(fields) != 3:
            sys.exit(f'{path}:{number}: expected "room | rooms it may include | what it is for"')
        rooms[fields[0]] = fields[1].split()
    return rooms


def room_of(path: str) -> str:
    """The first folder of a path inside its library."""
    return path.split('/')[0] if '/' in path else '.'


def check_includes(folder: Path) -> list[str]:
    """Faults in the includes of one library."""
    rooms = read_rooms(folder)
    order = list(rooms)
    list_of = f'{folder.name}/ROOMS'
    faults = [f'{list_of}: {room} may only include rooms before it in the list, and "{other}" is none of them'
              for at, room in enumerate(order) for other in rooms[room] if other not in order[:at]]
    used = set()
    for file in sorted([*folder.rglob('*.c'), *folder.rglob('*.h')]):
        room = room_of(str(file.relative_to(folder)))
        if rooms and room not in rooms:
            faults.append(f'{file}: the room "{room}" is not in {list_of}: give it a line there')
            continue
        for header in INCLUDE.findall(file.read_text()):
            library, _, rest = header.partition('/')
            other = room_of(rest)
            if rest.endswith('inside.h') and (library, other) != (folder.name, room):
                faults.append(f'{file} includes {header}, which is for its own room. Declare what others need in another header.')
            if rooms and library == folder.name and other != room:
                used.add((room, other))
                if other not in rooms[room]:
                    faults.append(f'{file} includes {header}, but the room "{room}" may not use "{other}" ({list_of}). {ADVICE}')
    return faults + [f'{list_of}: {room} may include {other}, but no file does: take it off the line'
                     for room, allowed in rooms.items() for other in allowed if (room, other) not in used]


def read_symbols(libraries: list[Path], build: Path) -> list[tuple[Path, str, str]]:
    """(room's folder, symbol, its type as nm prints it) for all rooms from the bottom up. Each room is one object (src/meson.build)."""
    objects = {Path(command['file']).stem: command['output'] for command in json.loads((build / 'compile_commands.json').read_text())}
    titles = {f'room-{library.name}-{room}'.removesuffix('-.'): library / room for library in libraries for room in read_rooms(library) or ['.']}
    with_sources = {title for title, folder in titles.items() if any(folder.glob('*.c'))}
    if missing := sorted(with_sources - objects.keys() - WITHOUT_OBJECT):
        sys.exit(f'{build} has no object for {", ".join(missing)}: configure it without by_file, and list each room in its meson.build')
    folders = {objects[title]: folder for title, folder in titles.items() if title in objects}
    listing = subprocess.run(['nm', '-AgP', *folders], cwd=build, capture_output=True, text=True, check=False)
    if listing.returncode != 0:
        sys.exit(f'build {build} first: {listing.stderr[:500]}')
    return [(folders[name[:-1]], symbol, kind) for name, symbol, kind, *_ in map(str.split, listing.stdout.splitlines())]


def check_calls(symbols: list[tuple[Path, str, str]]) -> list[str]:
    """Calls that go up, to a later library or a later room. Without them no circle of calls crosses a room."""
    heights = {room: at for at, (room, _, _) in enumerate(symbols)}
    owners = {symbol: room for room, symbol, kind in symbols if kind not in 'Uw'}
    return [f'{room} uses {symbol} of {owners[symbol]}, a room above it. {ADVICE}' for room, symbol, kind in symbols
            if kind == 'U' and symbol in owners and heights[owners[symbol]] > heights[room]]


def check_js_accounts(js: Path) -> list[str]:
    """Subscriptions of JetStream that would stay behind when an edge binds their account anew."""
    instead = {'rb_account_listen': 'rb_js_listen', 'rb_inbox_open': 'rb_js_inbox_open'}
    return [f'{source} uses {symbol}: call {instead[symbol]} (js/accounts.h)' for source in js.rglob('*.[ch]') for symbol in instead
            if source != js / 'accounts.c' and symbol + '(' in source.read_text()]


def check_tags(folders: list[Path]) -> list[str]:
    """Tags that name two things. The compiler sees one room at a time, but a debugger and a reader see all."""
    files = defaultdict(list)
    for file in sorted(file for folder in folders for file in folder.rglob('*.[ch]')):
        for tag in TAG.findall(file.read_text()):
            files[tag].append(str(file))
    return [f'the tag {tag} is defined in {" and ".join(found)}: rename one' for tag, found in files.items() if len(found) > 1]


def check_prefixes(root: Path, folders: list[Path]) -> list[str]:
    """Definitions whose prefix belongs to another room. The names of the public headers are promised, and stay."""
    public = set(re.findall(r'\w+', ''.join(header.read_text() for header in (root / 'include').rglob('*.h'))))
    return [f'{file} defines {name}, but "{word}" belongs to {PREFIXES[word]}: give it a name that says what it is here'
            for folder in folders for file in sorted(folder.rglob('*.[ch]')) for name, word in PREFIXED.findall(file.read_text())
            if file.parent != root / PREFIXES[word] and name not in public]


def count_members(header: str, tag: str) -> int:
    """The members of a struct. A struct within it counts as one."""
    body = header.split(f'\nstruct {tag} {{\n')[1].split('\n};')[0]
    body = re.sub(r'/\*.*?\*/', '', body, flags=re.DOTALL)
    while (flat := re.sub(r'\{[^{}]*\}|\([^()]*\)', '', body)) != body:
        body = flat
    return body.count(';') + body.count(',')


def check_members(root: Path) -> list[str]:
    """Shared structs with more members than their bound."""
    counts = {key: count_members((root / key[0]).read_text(), key[1]) for key in MEMBERS_MAX}
    return [f'struct {tag} has {count} members, and may have {MEMBERS_MAX[path, tag]}: move some into the state of the room that uses them'
            for (path, tag), count in counts.items() if count > MEMBERS_MAX[path, tag]]


def main() -> None:
    """Checks the libraries that meson.build lists, which is from the bottom up."""
    root, build = (Path(word).resolve() for word in sys.argv[1:3])
    libraries = [root / name for name in LIBRARY.findall((root / 'meson.build').read_text())]
    if not libraries:
        sys.exit(f'{root}/meson.build lists no library')
    faults = [fault for library in libraries for fault in check_includes(library)]
    faults += check_calls(read_symbols(libraries, build)) + check_js_accounts(root / 'src/js') + check_tags([root / 'include', *libraries])
    faults += check_prefixes(root, libraries) + check_members(root)
    print('\n'.join(faults) or f'{len(libraries)} libraries include and call only downwards')
    sys.exit(1 if faults else 0)


if __name__ == '__main__':
    main()
