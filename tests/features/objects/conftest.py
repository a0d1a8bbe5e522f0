"""The bucket of these tests."""

import pytest

from support import s3


@pytest.fixture
def mock():
    with s3.Mock() as running:
        yield running
