"""What the tests of features/monitoring/test_boards.py share with others."""

import json
import re

from harness import ROOT

DEPLOY = ROOT / "docs/deploy"
BOARDS = [DEPLOY / "grafana" / (name + ".json") for name in ("server", "jetstream", "cluster")]
LABEL_VALUES = re.compile(r"label_values\((.*), (\w+)\)")


def variables(path):
    """[(name, selector, label)] of the board's variables that are queries."""
    return [(one["name"], *LABEL_VALUES.fullmatch(one["query"]).groups())
            for one in json.loads(path.read_text())["templating"]["list"] if one["type"] == "query"]
