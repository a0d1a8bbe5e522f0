import ctypes
import pathlib

import pytest


@pytest.fixture(scope="session")
def build(options):
    return pathlib.Path(options.server).parent


@pytest.fixture(scope="session", autouse=True)
def library(build):
    """The package in the tree has no library of its own, and finds this one by its soname."""
    return ctypes.CDLL(str(build / "libringbus.so.0"))
