"""Puts libringbus into the wheel: the file that RINGBUS_LIBRARY names, or one that is compiled from the tree around this folder."""

import os
import pathlib
import subprocess
import sysconfig
import tempfile
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface  # type: ignore[import-not-found]


def compile_library(source: pathlib.Path, folder: str, version: str) -> str:
    name = f"libringbus.so.{version}"
    if subprocess.run(["meson", "setup", folder, source], check=False).returncode != 0:
        raise RuntimeError("meson cannot configure libringbus: install the compiler and libraries of docs/platforms.md, as ./dev build does")
    subprocess.run(["ninja", "-C", folder, name], check=True)
    return os.path.join(folder, name)


class Hook(BuildHookInterface):  # type: ignore[misc]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        source = pathlib.Path(self.root).parent.parent
        self.scratch = tempfile.TemporaryDirectory(prefix="ringbus-wheel-")
        library = os.environ.get("RINGBUS_LIBRARY") or compile_library(source, self.scratch.name, self.metadata.version)
        licenses = os.environ.get("RINGBUS_LICENSES") or str(source / "LICENSE")
        build_data["force_include"] |= {os.path.realpath(library): "ringbus/libringbus.so", licenses: "ringbus/LICENSES.txt"}
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-" + sysconfig.get_platform().replace("-", "_")  # ctypes needs no ABI of Python

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.scratch.cleanup()
