"""The fixture `stage` of MQTT tests. The mark `stage` of a module gives its version of MQTT."""

import contextlib
import functools

import pytest

from harness.mqtt_servers import Stage


@pytest.fixture(scope="module")
def shared_node(request, options):
    """A function that returns the server which the module's tests share, and starts it at its first call."""
    mark = request.node.get_closest_marker("stage")
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda: stack.enter_context(Stage(options.server, None, *mark.args)).serve(**mark.kwargs))


@pytest.fixture
def stage(request, binary, certs, shared_node):
    with Stage(binary, certs, *request.node.get_closest_marker("stage").args, shared_node) as made:
        yield made
        print(made.log())
