import shutil
import tempfile

import pytest


@pytest.fixture
def evidence(request, options):
    """A folder on a real disk for stores and logs, which is kept if the test fails."""
    failures, path = request.session.testsfailed, tempfile.mkdtemp(prefix=request.path.stem + "-", dir=options.directory)
    print("stores and logs: " + path)
    yield path
    if request.session.testsfailed == failures:
        shutil.rmtree(path, ignore_errors=True)
