#!/usr/bin/env python3
"""Writes a container image with the server, ringbus-monitor, the shared libraries that the server and libcurl need, certificate authorities and time zones: no daemon, no base image.

The file is an OCI layout, which podman, skopeo and containerd read, and has the index that "docker load" wants, too. The same input
gives the same bytes."""
import argparse
import gzip
import hashlib
import io
import json
import os
import re
import subprocess
import tarfile
from pathlib import Path

USER = 65532
TIME = int(os.environ.get('SOURCE_DATE_EPOCH', '0'))


def authorities() -> bytes:
    """Mozilla's, as Debian packages them. The machine's own bundle may also have private authorities, which the image must not trust."""
    files = sorted(Path('/usr/share/ca-certificates/mozilla').glob('*.crt'))
    if not files:
        raise SystemExit('image.py: no certificate authorities: install ca-certificates')
    return b''.join(file.read_bytes().rstrip() + b'\n' for file in files)


def output_of(*command: str | Path) -> str:
    """What a program prints."""
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def libraries(program: Path) -> set[Path]:
    """The loader and what it loads, under the names by which it looks for them. The server loads libcurl for object storage."""
    curl = Path(output_of('pkg-config', '--variable=libdir', 'libcurl').strip(), 'libcurl.so.4')
    return {curl, *map(Path, re.findall(r'(/\S+) \(0x', output_of('ldd', program, curl)))}


def package_of(library: Path) -> str:
    """dpkg knows a file either below /lib or below /usr/lib."""
    return output_of('dpkg-query', '--search', '*' + str(library.resolve()).removeprefix('/usr')).partition(':')[0]


class Layer:
    """A tar archive whose entries have no owner, time or order of the machine that made it."""

    def __init__(self) -> None:
        self.entries: dict[str, tuple[tarfile.TarInfo, bytes]] = {}

    def add(self, path: str, data: bytes = b'', mode: int = 0o644, kind: bytes = tarfile.REGTYPE, owner: int = 0, link: str = '') -> None:
        """Adds an entry, and the folders above it."""
        path = path.strip('/')
        parent = os.path.dirname(path)
        if parent and parent not in self.entries:
            self.add(parent, mode=0o755, kind=tarfile.DIRTYPE)
        info = tarfile.TarInfo(path)
        info.size, info.mode, info.type, info.mtime = len(data), mode, kind, TIME
        info.uid = info.gid = owner
        info.linkname = link
        self.entries[path] = (info, data)

    def folder(self, path: str, mode: int, owner: int) -> None:
        """Adds an empty folder."""
        self.add(path, mode=mode, kind=tarfile.DIRTYPE, owner=owner)

    def bytes(self) -> bytes:
        """The archive."""
        out = io.BytesIO()
        with tarfile.open(fileobj=out, mode='w', format=tarfile.GNU_FORMAT) as tar:
            for name in sorted(self.entries):
                info, data = self.entries[name]
                tar.addfile(info, io.BytesIO(data))
        return out.getvalue()


def fill(layer: Layer, program: Path, monitor: Path, config: Path, licence: Path) -> None:
    """Everything that the program needs to run as a user without rights."""
    layer.add('usr/bin/ringbus', program.read_bytes(), 0o755)
    layer.add('usr/bin/ringbus-monitor', monitor.read_bytes(), 0o755)
    layer.add('usr/bin/nats-server', kind=tarfile.SYMTYPE, mode=0o777, link='ringbus')  # the Helm chart calls it before a stop
    layer.add('usr/share/doc/ringbus/copyright', licence.read_bytes())
    needed = libraries(program)
    copyrights = {Path('/usr/share/doc', package_of(library), 'copyright') for library in needed}
    for file in (*needed, *copyrights, *Path('/usr/share/common-licenses').iterdir()):
        layer.add(str(file), file.read_bytes(), 0o755 if file in needed else 0o644)
    layer.add('etc/ssl/certs/ca-certificates.crt', authorities())
    layer.add('usr/lib/ssl/cert.pem', kind=tarfile.SYMTYPE, mode=0o777, link='/etc/ssl/certs/ca-certificates.crt')  # where OpenSSL looks
    zones = Path('/usr/share/zoneinfo')  # for schedules of messages
    for file in sorted(zones.rglob('*')) if zones.exists() else []:
        if file.is_file() and not file.relative_to(zones).parts[0] in ('right', 'posix'):
            layer.add(str(file), file.read_bytes())
    layer.add('etc/ringbus/ringbus.conf', config.read_bytes())
    layer.add('etc/passwd', f'ringbus:x:{USER}:{USER}::/var/lib/ringbus:/sbin/nologin\n'.encode())
    layer.add('etc/group', f'ringbus:x:{USER}:\n'.encode())
    layer.folder('var/lib/ringbus', 0o750, USER)
    layer.folder('tmp', 0o1777, 0)


def digest(data: bytes) -> str:
    """As OCI names blobs."""
    return hashlib.sha256(data).hexdigest()


def main() -> None:
    """Reads the arguments and writes the image."""
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ('program', 'monitor', 'config', 'license', 'out'):
        parser.add_argument('--' + name, type=Path, required=True)
    parser.add_argument('--version', required=True)
    parser.add_argument('--arch', required=True)
    args = parser.parse_args()
    layer = Layer()
    fill(layer, args.program, args.monitor, args.config, args.license)
    plain = layer.bytes()
    packed = gzip.compress(plain, 9, mtime=0)
    image = json.dumps({
        'architecture': args.arch, 'os': 'linux',
        'config': {'User': f'{USER}:{USER}', 'Entrypoint': ['/usr/bin/ringbus'], 'Cmd': ['-c', '/etc/ringbus/ringbus.conf'],
                   'ExposedPorts': {'4222/tcp': {}, '6222/tcp': {}, '8223/tcp': {}}, 'Volumes': {'/var/lib/ringbus': {}},
                   'Env': ['PATH=/usr/bin'], 'WorkingDir': '/var/lib/ringbus', 'StopSignal': 'SIGUSR2',
                   'Labels': {'org.opencontainers.image.title': 'ringbus', 'org.opencontainers.image.version': args.version,
                              'org.opencontainers.image.licenses': 'Apache-2.0'}},
        'rootfs': {'type': 'layers', 'diff_ids': ['sha256:' + digest(plain)]},
        'history': [{'created_by': 'packaging/image.py'}]}).encode()
    kind = 'application/vnd.oci.image.'
    manifest = json.dumps({
        'schemaVersion': 2, 'mediaType': kind + 'manifest.v1+json',
        'config': {'mediaType': kind + 'config.v1+json', 'digest': 'sha256:' + digest(image), 'size': len(image)},
        'layers': [{'mediaType': kind + 'layer.v1.tar+gzip', 'digest': 'sha256:' + digest(packed), 'size': len(packed)}]}).encode()
    tag = f'ringbus:{args.version}'
    reference = 'localhost/' + tag  # containerd takes a name as it is, and the kubelet asks for one with a host
    index = json.dumps({
        'schemaVersion': 2, 'mediaType': kind + 'index.v1+json',
        'manifests': [{'mediaType': kind + 'manifest.v1+json', 'digest': 'sha256:' + digest(manifest), 'size': len(manifest),
                       'platform': {'architecture': args.arch, 'os': 'linux'},
                       'annotations': {'org.opencontainers.image.ref.name': args.version, 'io.containerd.image.name': reference}}]}).encode()
    file = Layer()
    file.add('oci-layout', b'{"imageLayoutVersion":"1.0.0"}')
    file.add('index.json', index)
    file.add('manifest.json', json.dumps([{'Config': 'blobs/sha256/' + digest(image), 'RepoTags': [reference, tag],
                                           'Layers': ['blobs/sha256/' + digest(packed)]}]).encode())
    for blob in (image, packed, manifest):
        file.add('blobs/sha256/' + digest(blob), blob)
    args.out.write_bytes(file.bytes())


if __name__ == '__main__':
    main()
