"""A resolver whose directory refuses a change, and accounts that ask for what they cannot have."""

import pathlib

from harness.operators import OperatorSite
from harness.resolvers import files, outcome, tokens_of
from harness.tokens import Key


def block(path):
    """A folder with content in a file's place, which not even root can replace or remove."""
    path.unlink(missing_ok=True)
    (path / "content").mkdir(parents=True)


def test_push_that_cannot_be_written(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary)
        path = pathlib.Path(site.directory("one"), account.public + ".jwt")
        block(path)
        said = outcome(site.admin(node).ask("$SYS.REQ.CLAIMS.UPDATE", account.jwt))
        assert "cannot write %s" % path in said, said
        (path / "content").rmdir()
        path.rmdir()
        site.push(node, account)
        site.client(node, account)
        assert files(site) == tokens_of(site, account)


def test_deletion_that_fails_for_one_account(binary):
    with OperatorSite() as site:
        stuck, other = site.account(), site.account()
        node = site.serve(binary)
        for account in (stuck, other):
            site.push(node, account)
        block(pathlib.Path(site.directory("one"), stuck.public + ".jwt.deleted"))
        said = outcome(site.delete(node, stuck, other))
        assert "deleted 1 accounts, failed for 1" in said and stuck.public in said, said
        assert files(site) == tokens_of(site, stuck)


def test_start_removes_an_unfinished_file(binary):
    with OperatorSite() as site:
        unfinished = pathlib.Path(site.directory("one"), Key("N").public + ".tmp")
        unfinished.parent.mkdir(parents=True)
        unfinished.write_text("half a tok")
        assert site.admin(site.serve(binary)).ask("$SYS.REQ.CLAIMS.LIST")["data"] == [site.operator.system.public]
        assert not unfinished.exists(), "the file stays"


def test_import_from_an_unknown_account(binary):
    with OperatorSite() as site:
        unknown = site.account()
        account = site.account(imports=[{"account": unknown.public, "subject": "news", "type": "stream"}])
        node = site.serve(binary, account, kind="MEMORY")
        site.client(node, account)
        assert node.wait_line(lambda line: "Can't locate account [%s] for import of [news]" % unknown.public in line), node.log()


def test_system_account_with_jetstream(binary):
    with OperatorSite() as site:
        site.operator.system.change(limits={"mem_storage": -1, "disk_storage": -1})
        node = site.serve(binary, text=site.jetstream("store"))
        site.admin(node)
        node.wait_log("Not allowed to enable JetStream on the system account")
