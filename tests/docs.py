#!/usr/bin/env python3
"""Compares the Markdown pages with the tree and the program: links, the index, names in the code, options, flags, refusals and error texts.

  docs.py SOURCE_DIR RINGBUS
"""
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT, PROGRAM = (Path(word).resolve() for word in sys.argv[1:3])
CODE = ('include', 'src', 'storage', 'transport', 'tests', 'bench', 'packaging', 'docs')
FILES = [path for folder in CODE for path in (ROOT / folder).rglob('*') if 'node_modules' not in path.parts]
PAGES = {path: path.read_text() for path in [ROOT / 'README.md', ROOT / 'CHANGELOG.md', ROOT / 'CONTRIBUTING.md', *FILES]
         if path.suffix == '.md' and not re.match(r'\d{4}-\d\d-\d\d', path.name)}  # not the reports of bench/run.sh
MANUAL = {page for page in PAGES if page.parent == ROOT / 'docs' and page.name != 'ARCHITECTURE.md'}
MANUAL_WORDS, README_WORDS = 36_000, 900
PREVIOUS_RELEASE = '0.5.0'
SOURCES = {path: path.read_text() for path in FILES if path.suffix in ('.c', '.h')}
CONFIG = ROOT / 'src/server/config'
FOREIGN_FILES = {'dpdk-devbind.py'}

# block: the text around one of its options, and the file and name of the table that reads it
BLOCKS = {
    'top level': ('%s', 'config_server.c', 'rb_top_options'),
    'jetstream': ('jetstream { %s }', 'config_jetstream.c', 'rb_jetstream_options'),
    'object_storage': ('jetstream { object_storage { %s } }', 'config_bucket.c', 'bucket_options'),
    'jetstream of an account': ('accounts { A { jetstream { %s } } }', 'config_jetstream.c', 'account_js_options'),
    'cluster': ('cluster { %s }', 'config_cluster.c', 'cluster_options'),
    'leafnodes': ('leafnodes { %s }', 'config_leaf.c', 'leaf_options'),
    'remote': ('leafnodes { remotes: [{ %s }] }', 'config_leaf_remote.c', 'remote_options'),
    'gateway': ('gateway { %s }', 'config_gateway.c', 'gateway_options'),
    'tls': ('tls { %s }', 'config_tls.c', 'tls_options'),
    'websocket': ('websocket { %s }', 'config_websocket.c', 'rb_websocket_options'),
    'mqtt': ('mqtt { %s }', 'config_mqtt.c', 'mqtt_options'),
    'authorization': ('authorization { %s }', 'config_auth.c', 'authorization_options'),
    'feature_flags': ('feature_flags { %s }', 'config_server.c', 'flags'),
}
REFUSAL = 'is not supported by ringbus'
ANSWERS = {'refused': '"%s" ' + REFUSAL, 'unknown': 'unknown field "%s"', 'ignored': '"%s" has no effect'}
VALID = {'cluster_traffic': 'owner', 'feature_flags': '{}',  # options that refuse a number
         **dict.fromkeys(('busy_poll', 'disable_sublist_cache', 'no_sublist_cache', 'meta_compact_sync', 'js_raft_delete_range',
                          'js_snapshot_sources'), 'true')}
LINES_AT_ONCE = 8  # the program prints at most 1024 bytes of errors


def prose(page: Path) -> str:
    return re.sub(r'```.*?```', '', PAGES[page], flags=re.S)


def links(page: Path) -> Iterator[tuple[Path, str]]:
    for target, anchor in re.findall(r'\]\((?!https?:)([^)#]*)#?([^)]*)\)', prose(page)):
        yield (page.parent / target).resolve() if target else page, anchor


def link_fault(target: Path, anchor: str) -> bool:
    if not anchor or target not in PAGES:
        return bool(anchor) or not target.exists()
    headings = re.findall(r'^#+ (.*)', prose(target), re.M)
    return anchor not in (re.sub(r'[^\w -]', '', heading.lower()).replace(' ', '-') for heading in headings)


def check_links() -> Iterator[str]:
    for page in PAGES:
        yield from (f'{page}: no {target}#{anchor}' for target, anchor in links(page) if link_fault(target, anchor))
    manual, internals = ({target for target, _ in links(ROOT / name)} for name in ('README.md', 'docs/internals/README.md'))
    yield from (f'README.md does not link {page}' for page in MANUAL - manual)
    for page in PAGES.keys() - manual - internals - {ROOT / 'README.md'}:
        if page.parent.name != 'decisions' or page.parent not in internals:
            yield f'docs/internals/README.md does not link {page}'
    # Comments, log lines and manifests name pages, too. The headers of earlier releases stay as they were.
    for path in FILES:
        if (path in SOURCES or path.suffix in ('.py', '.sh', '.yaml', '.conf', '.build')) and '/compat/include-' not in str(path):
            for name, anchor in re.findall(r'(docs/[\w/-]+\.md)#?([\w-]*)', SOURCES.get(path) or path.read_text()):
                if link_fault(ROOT / name, anchor):
                    yield f'{path}: no {name}#{anchor}'


def check_names() -> Iterator[str]:
    """A page may name a file by the end of its path."""
    paths = ''.join(f'{path}\n' for path in FILES)
    code = '\n'.join(SOURCES.values())
    names = {name for prefix in ('rb_', 'RB_') for name in re.findall(prefix + r'\w+', code)}
    for page in PAGES:
        for word in set(re.findall(r'`([^`\s]+)[^`]*`', prose(page))):
            is_file = re.fullmatch(r'[a-z][a-z\d_/-]*\.(c|h|py|sh)', word) or re.fullmatch(rf'({"|".join(CODE)})/[a-z\d_/]+', word)
            if is_file and word not in FOREIGN_FILES and f'/{word.rstrip("/")}\n' not in paths:
                yield f'{page}: no file {word}'
            if re.fullmatch(r'(rb|RB)_\w+', word) and word not in names:
                yield f'{page}: the code has no {word}'


def rows(page: str, heading: str) -> list[list[str]]:
    """The cells of the tables below a heading, without their head rows."""
    section = re.split(rf'^#+ {heading}\n', PAGES[ROOT / 'docs' / page], flags=re.M)[1].split('\n#')[0]
    return [row.split(' | ') for row in re.findall(r'^\| (.*) \|\n(?!\|-)', section + '\n', re.M)]


def names_in(text: str) -> list[str]:
    return re.findall(r'`([a-z_]+)`', text)


def documented_options() -> dict[str, dict[str, str]]:
    """block: {option: accepted, ignored or refused}"""
    top = rows('configuration.md', 'Options')
    accepted = {
        'top level': ' '.join(row[0] for row in top),
        'jetstream': ' '.join(row[0] for row in rows('configuration.md', 'JetStream')),
        'jetstream of an account': PAGES[ROOT / 'docs/configuration.md'].split('or a block with')[1].split('\n')[0],
        **{block: ' '.join(row[0] for row in rows(f'{block}.md', 'Options')) for block in ('cluster', 'mqtt')},
        **{block: ' '.join(row[0] for row in rows('configuration.md', heading))
           for block, heading in (('leafnodes', 'Leaf nodes'), ('remote', 'Remotes of a leaf node'), ('gateway', 'Gateways'),
                                  ('object_storage', 'Object storage'))},
        **{block: row[1] for row in top for block in names_in(row[0]) if block in ('tls', 'websocket', 'authorization', 'feature_flags')},
    }
    options = {block: dict.fromkeys(names_in(accepted.get(block, '')), 'accepted') for block in BLOCKS}
    for heading, kind in (('Options without effect', 'ignored'), ('Refused options', 'refused')):
        for where, names in rows('configuration.md', heading):
            options[where.replace('`', '')].update(dict.fromkeys(names_in(names), kind))
    return options


def run(*words: str) -> str:
    environment = {**os.environ, 'ASAN_OPTIONS': 'detect_leaks=0'}  # the search for leaks would take most of the time
    done = subprocess.run([PROGRAM, *words], capture_output=True, text=True, env=environment, check=False)
    if done.returncode not in (0, 1, 2):
        sys.exit(f'ringbus {" ".join(words)} ended with {done.returncode}: {done.stderr}')
    return done.stdout + done.stderr


def answer_faults(block: str, documented: dict[str, str]) -> Iterator[str]:
    """Asks `ringbus -t`. It knows an option whatever its value, but reports those without effect only for a valid file."""
    for kind, value in (('accepted', '1'), ('refused', 'text'), ('ignored', '1')):
        names = [name for name in documented if documented[name] == kind]
        for start in range(0, len(names), LINES_AT_ONCE):
            some = names[start:start + LINES_AT_ONCE]
            Path('c').write_text(BLOCKS[block][0] % ''.join(f'{name}: {VALID.get(name, value)}\n' for name in some))
            output = run('-t', '-c', 'c')
            assert not re.search(r'and \d+ more', output), output
            for name in some:
                seen = next((seen for seen, text in ANSWERS.items() if text % name in output), 'accepted')
                if seen != kind:
                    yield f'{block}: the pages call {name} {kind}, but it is {seen}'


def check_options() -> Iterator[str]:
    for block, documented in documented_options().items():
        yield from answer_faults(block, documented)
        # The program cannot list its options, so its tables do. A row has the aliases of one option, or options of one kind.
        _, file, table = BLOCKS[block]
        text = re.findall(rf'struct rb_option {table}\[\] = (.*?)\{{ NULL \}}', SOURCES[CONFIG / file], re.S)
        for names, kind in re.findall(r'\{ "([a-z_ ]+)",\s*(\w+(?:,\s*TUNING)?)', max(text, key=len)):
            found = {documented[name] for name in names.split() if name in documented}
            if not found and names not in BLOCKS:
                yield f'{block}: no page lists {names}'
            elif 'TUNING' in kind and found != {'ignored'}:
                yield f'{block}: {names} has no effect, but the pages call it {found}'


def check_flags() -> Iterator[str]:
    documented = {flag: row[1] for row in rows('configuration.md', 'Command line') for flag in re.findall(r'`-(\w+)`', row[0])}
    kinds = dict(re.findall(r'\{ "(\w+)", FLAG_\w+, KIND_(\w+) \}', SOURCES[CONFIG / 'args.c']))
    yield from (f'only one of program and page has the flag -{flag}' for flag in documented.keys() ^ kinds.keys())
    # All at once: the program reports an unknown flag before it looks for the file.
    values = {'BOOL': 'false', 'INT': '1'}
    others = [f'-{flag}={values.get(kinds.get(flag, ""), "")}' for flag in sorted(documented)]
    output = run(*others, '-t', '-c=absent.conf')
    if 'absent.conf' not in output:
        yield f'a documented flag is not accepted: {output[:200]}'


def check_refusals() -> Iterator[str]:
    """differences.md gives a reason for all that the program refuses, and the program refuses each of its examples."""
    table = rows('differences.md', 'Refused options')
    yield from (f'differences.md gives no reason or no alternative for {row[0]}' for row in table if len(row) != 3 or not all(row))
    spans = [span for row in table for span in re.findall(r'`([^`]+)`', row[0])]
    code = re.sub(r'"\s+"', '', '\n'.join(text for path, text in SOURCES.items() if path.parent == CONFIG and path.suffix == '.c'))
    names = ' '.join([*re.findall(r'\{ "([a-z_ ]+)",\s*NO_EFFECT,\s*(?:RB_OPTION_REFUSED|RB_OPTION_OFF)', code),
                      *re.findall(r'\{ "(\w+)", NULL\b', SOURCES[ROOT / 'src/tls/names.c'])]).split()
    yield from (f'differences.md does not list {name} as refused' for name in set(names) - set(re.findall(r'\w+', ' '.join(spans))))
    answers = []
    for example in (span for span in spans if ':' in span):
        Path('c').write_text(example)
        answers.append(run('-t', '-c=c'))
        if 'is not supported' not in answers[-1]:
            yield f'differences.md calls {example} refused, but the program says: {answers[-1]}'
    # Values are refused by code rather than by a table, so each such message needs an example that causes it.
    for message in re.findall(rf'"((?:[^"\\\n]|\\.)*{REFUSAL})', code):
        pattern = '.*'.join(map(re.escape, re.split(r'%(?:\.\*)?s', message.replace('\\"', '"'))))
        if not any(re.search(pattern, answer) for answer in answers):
            yield f'differences.md has no example for: {message}'


def check_error_texts() -> Iterator[str]:
    """troubleshooting.md is in order, and each of its texts is part of a string in the server's source."""
    strings = [literal.replace('\\"', '').replace("\\'", "'") for path, text in SOURCES.items() if path.relative_to(ROOT).parts[0] in ('src', 'storage')
               for literal in re.findall(r'"((?:[^"\\\n]|\\.)*)"', re.sub(r'/\*.*?\*/|"\s+"|\'"\'', '', text, flags=re.S))]
    cells = [re.findall(r'`([^`]+)`', row[0]) for row in rows('troubleshooting.md', 'Error texts')]
    yield from (f'troubleshooting.md has {later[0]} after {earlier[0]}' for earlier, later in zip(cells, cells[1:]) if later[0].lower() < earlier[0].lower())
    for text in (text for cell in cells for text in cell):
        pattern = re.compile(r'%[.*\d]*\w+'.join(map(re.escape, text.split('...'))))
        if not any(map(pattern.search, strings)):
            yield f'troubleshooting.md has a text that the program lacks: {text}'


def check_releases() -> Iterator[str]:
    for page in PAGES:
        if (page.is_relative_to(ROOT / 'docs') or page == ROOT / 'README.md') and page.name != 'SECURITY.md':
            found = set(re.findall(r'(?<![\d.])0\.[1-6]\.0(?!\.?\d)', PAGES[page])) - ({PREVIOUS_RELEASE} if page.name == 'upgrading.md' else set())
            yield from (f'{page}: release {release} belongs in CHANGELOG.md' for release in found)


def check_lengths() -> Iterator[str]:
    for name, pages, most in (('the manual', MANUAL, MANUAL_WORDS), ('README.md', {ROOT / 'README.md'}, README_WORDS)):
        if (words := sum(len(PAGES[page].split()) for page in pages)) > most:
            yield f'{name} has {words} words, and may have {most}: move rare cases to docs/internals'


def main() -> int:
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        faults = [*check_links(), *check_names(), *check_options(), *check_flags(), *check_refusals(), *check_error_texts(), *check_releases(),
                  *check_lengths()]
    print('\n'.join(faults).replace(f'{ROOT}/', '') or f'{len(PAGES)} pages agree with the tree and the program')
    return 1 if faults else 0


if __name__ == '__main__':
    sys.exit(main())
