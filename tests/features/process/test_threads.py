"""The number of threads has a bound, and a server goes on when the system refuses one (docs/internals/resources.md#threads)."""

import re

import pytest

from harness import TESTS, confined
from harness.checks import until
from harness.jetstream import Js

THREADS_MAX, TAKEOVER_THREADS_MAX, OCSP_THREADS_MAX = 480, 64, 1024


def test_unit_has_room():
    unit = (TESTS.parent / "docs/deploy/ringbus.service").read_text()
    assert int(re.search(r"^TasksMax=(\d+)", unit, re.M)[1]) > THREADS_MAX + TAKEOVER_THREADS_MAX + OCSP_THREADS_MAX


@pytest.mark.part("long")
@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_bound(binary, tmp_path, transport):
    with confined.alone(binary, tmp_path, 64, (), "transport: " + transport) as server, Js(server, user="app") as js:
        confined.create_streams(js, 600)
        for _ in range(3):
            confined.publish_to_all(js, 600, 100_000)
            found = confined.threads(server)
            assert found.total() <= THREADS_MAX and all(count <= 4 for name, count in found.items() if name.startswith("iou-")), found


@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_refused(binary, tmp_path, transport):
    with (confined.alone(binary, tmp_path, 2, confined.NOBODY, "transport: " + transport) as server, Js(server, user="app") as js,
          confined.without_new_threads(server)):
        until("the disks' worker threads end", lambda: confined.threads(server)["rb-work"] == 2)
        confined.create_streams(js, 20)
        for seq in range(1, 4):
            assert confined.publish_to_all(js, 20, 300_000) == {seq}
        confined.read_from_all(js, 20)
        assert js.raw("STREAM.PURGE.S0")["success"] and js.raw("STREAM.DELETE.S1")["success"]
        confined.assert_reported(server, "threads", "files")
        assert not server.ailment() and "input/output" not in server.log().lower()
