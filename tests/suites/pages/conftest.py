"""Tests the pages in a real browser: reports, lessons, the playground and the web site.

    tests/suites/pages/install
    target/pages-venv/bin/pytest tests/suites/pages [-k NAME] [--module=FILE] [--pictures=DIR]

Needs Python 3.15 and Chromium. $FAULTLINE is the program [default: target/release/faultline], and
the xtask beside it writes the site. A page is written when the first test asks for it.
"""

import shutil
import subprocess
import threading
import time
from contextlib import ExitStack
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from subprocess import PIPE
from urllib.parse import urljoin

import pytest
from playwright.sync_api import expect, sync_playwright

from program import (
    FIRST_SCENARIOS,
    PLANTED_SCENARIO,
    PROGRAM,
    ROOT,
    announced_address,
    faultline,
    playing,
)
from views import Player, Playground

# Only a failing test waits this long. It is enough for a real election on a loaded machine.
TIMEOUT_MS = 60_000


def pytest_addoption(parser):
    parser.addoption(
        "--module",
        type=Path,
        help="the simulator as a WebAssembly module, which then computes the playground's runs",
    )
    parser.addoption("--pictures", type=Path, help="a directory for a picture of every page")


@pytest.fixture(scope="session")
def wasm_module(pytestconfig):
    return pytestconfig.getoption("module")


@pytest.fixture(scope="session")
def browser():
    for name in ["chromium", "chromium-browser", "google-chrome"]:
        chromium = shutil.which(name)
        if chromium:
            break
    else:
        pytest.exit("Chromium is missing: apt-get install chromium", returncode=2)

    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        # A page must also fit beside its scroll bar, which Playwright would hide.
        browser = playwright.chromium.launch(
            executable_path=chromium,
            args=["--disable-gpu"],
            ignore_default_args=["--hide-scrollbars"],
        )
        yield browser
        browser.close()


@pytest.fixture(scope="session")
def own_addresses():
    """The prefixes of the addresses that a page may load. Each server adds its own."""
    return ["file:", "about:", "data:", "blob:"]


@pytest.fixture
def page(browser, own_addresses, request):
    """A tab with empty storage. The test fails if a page logs an error or needs the network."""
    complaints = []
    requested = []

    def note_message(message):
        if message.type in ("error", "warning"):
            complaints.append(message.text)

    page = browser.new_page()
    page.set_default_timeout(TIMEOUT_MS)
    page.on("console", note_message)
    page.on("pageerror", lambda error: complaints.append(error.stack or error.message))
    page.on("request", lambda sent: requested.append(sent.url))
    yield page
    page.close()

    if request.node.get_closest_marker("missing_files"):
        complaints = [text for text in complaints if "ERR_FILE_NOT_FOUND" not in text]
    if request.node.get_closest_marker("stopped_server"):
        complaints = [text for text in complaints if "ERR_CONNECTION_REFUSED" not in text]
    foreign = [url for url in requested if not url.startswith(tuple(own_addresses))]

    assert foreign == [], "a page needs the network"
    assert complaints == [], "a page has logged an error or a warning"


@pytest.fixture
def player(page):
    return Player(page)


@pytest.fixture(scope="session")
def collection(tmp_path_factory):
    """A directory with the reports of seven scenarios, and their index."""
    directory = tmp_path_factory.mktemp("collection")
    scenarios = [*FIRST_SCENARIOS, "healthy-cluster", PLANTED_SCENARIO]
    faultline("run", *scenarios, "--out", ".", cwd=directory)
    return directory


@pytest.fixture(scope="session")
def index(collection):
    return (collection / "index.html").as_uri()


@pytest.fixture(scope="session")
def loss_report(collection):
    return (collection / "leader-power-loss/report.html").as_uri()


@pytest.fixture(scope="session")
def group_report(collection):
    return (collection / "commit-before-processing/report.html").as_uri()


@pytest.fixture(scope="session")
def healthy_report(collection):
    return (collection / "healthy-cluster/report.html").as_uri()


@pytest.fixture(scope="session")
def eight_producers_report(tmp_path_factory):
    directory = tmp_path_factory.mktemp("eight-producers")
    shutil.copy(Path(__file__).with_name("eight-producers.toml"), directory)

    options = ["--seeds", "2", "--no-experiments", "--out", "report"]
    faultline("run", "eight-producers.toml", *options, cwd=directory)
    return (directory / "report/report.html").as_uri()


@pytest.fixture(scope="session")
def assessment(tmp_path_factory):
    directory = tmp_path_factory.mktemp("assessment")
    # One run of each incident is enough to look at.
    faultline("assess", "--seeds", "1", "--out", "assess", cwd=directory)
    return (directory / "assess/report.html").as_uri()


@pytest.fixture(scope="session")
def campaign_report(tmp_path_factory):
    directory = tmp_path_factory.mktemp("campaign")
    faultline("fuzz", "--seeds", "2", "--shard", "1/1", "--out", "campaign", cwd=directory)
    faultline("merge", "campaign", cwd=directory)
    return (directory / "campaign/report.html").as_uri()


@pytest.fixture(scope="session")
def durability_report():
    return (ROOT / "reports/durability/report.html").as_uri()


@pytest.fixture(scope="session")
def lessons(tmp_path_factory):
    """The addresses of the course's pages by name, such as "09-committed"."""
    directory = tmp_path_factory.mktemp("course")
    faultline("learn", "--out", "lessons", cwd=directory)
    return {path.stem: path.as_uri() for path in directory.glob("lessons/*.html")}


@pytest.fixture(scope="session")
def course(lessons):
    return lessons["index"]


@pytest.fixture(scope="session")
def lesson(lessons):
    return lessons["09-committed"]


class QuietFiles(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


@pytest.fixture(scope="session")
def site(tmp_path_factory, wasm_module, own_addresses):
    """The address of the web site. It is below a path, as on GitHub Pages."""
    directory = tmp_path_factory.mktemp("www")
    command = [PROGRAM.with_name("xtask"), "site", "--out", directory / "course"]
    if wasm_module:
        command += ["--module", wasm_module.resolve()]
    else:
        command += ["--no-playground"]
    subprocess.run(command, check=True, cwd=ROOT)

    with ThreadingHTTPServer(("127.0.0.1", 0), partial(QuietFiles, directory=directory)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}/course/"
        own_addresses.append(address)
        yield address
        server.shutdown()


@pytest.fixture
def play(page, own_addresses):
    """A function that starts `faultline play` for this test, and returns its playground."""
    with ExitStack() as servers:

        def start(*arguments):
            server, address = servers.enter_context(playing(*arguments))
            own_addresses.append(urljoin(address, "/"))
            return Playground(page, address, server)

        yield start
        # The browser would log an error if a server ended during a request.
        page.goto("about:blank")


@pytest.fixture
def playground(page, play, wasm_module, request):
    if wasm_module:
        return Playground(page, request.getfixturevalue("site") + "playground.html")
    return play()


@pytest.fixture
def playground_address(playground):
    return playground.address


@pytest.fixture
def live_cluster(page, own_addresses):
    """The address of the page of `faultline serve`, which has three brokers and a topic."""
    command = [PROGRAM, "serve", "--temporary", "--brokers", "3", "--page", "0"]
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as server:
        address = announced_address(server)
        own_addresses.append(address)
        create_topic(bootstrap=server.stdout.readline().strip())
        yield address

        # The page must stop polling first. The server ends when its input is closed.
        page.goto("about:blank")
        server.communicate()


def create_topic(bootstrap):
    command = [PROGRAM, "topics", "create", "--topic", "orders", "--replication-factor", "3"]
    command += ["--bootstrap-server", bootstrap]

    # The command fails until all brokers have registered.
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    while subprocess.run(command).returncode != 0:
        assert time.monotonic() < deadline, "the topic could not be created"
