"""The fixtures of all tests that run.sh starts."""

import tempfile
from contextlib import ExitStack

import pytest
from harness import isolate, lone_node, tail


def pytest_addoption(parser):
    parser.addoption("--binary", help="the absolute path of the meridian program")
    parser.addoption("--word", action="append", default=[], help="an argument of the tests, such as a seed")


def pytest_sessionfinish(session, exitstatus):
    """A run without tests fails, unless its files have said why they are skipped."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and reporter.stats.get("skipped"):
        session.exitstatus = pytest.ExitCode.OK


def pytest_exception_interact(node, report):
    if directory := getattr(node, "funcargs", {}).get("tmp_path"):
        report.sections.append(("logs", "\n".join(map(tail, [*directory.glob("*.log"), *directory.glob("*/*.log")]))))


@pytest.fixture
def binary(pytestconfig):
    return pytestconfig.option.binary


@pytest.fixture
def words(pytestconfig):
    return pytestconfig.option.word


@pytest.fixture(scope="session")
def isolated():
    """For programs that call their vendors. A file installs its packages when it is imported, which is earlier."""
    isolate()


@pytest.fixture(autouse=True)
def keep(request, tmp_path, monkeypatch):
    """Gives each test a directory, and a function that enters a `with` block for the rest of the test."""
    print(f"\n== {request.node.name}", flush=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with ExitStack() as stack:
        yield stack.enter_context


@pytest.fixture
def start_node(binary, keep):
    """Starts a lone node with the project `shop`. Keywords are tables of its configuration."""
    return lambda **config: keep(lone_node(binary, "shop", **config))
