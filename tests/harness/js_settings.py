"""What the tests of features/jetstream/test_js_settings.py share with others."""

from harness.checks import expect
from harness.js_servers import LOST, error_of, until


def ask(js, subject, body=b""):
    """The answer to a request that is repeated until it succeeds."""
    def answer():
        found = js.raw(subject, body, seconds=LOST)
        expect(isinstance(found, dict) and "type" in found and not error_of(found), "%s: %s" % (subject, found))
        return found
    return until(subject, answer)
