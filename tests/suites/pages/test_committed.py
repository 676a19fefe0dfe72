"""The pages in `reports`, as a reader gets them with the repository. They need no program."""

import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlparse
from urllib.request import url2pathname

import pytest
from playwright.sync_api import expect

from program import ROOT
from views import scroll_to, visit

# The folder also has the reports of the checkout's own runs, which Git ignores.
LIST_FILES = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "reports"]
FILES = subprocess.check_output(LIST_FILES, cwd=ROOT, text=True).splitlines()
PAGES = [name for name in FILES if name.endswith(".html")]
RUN_PAGES = [name for name in PAGES if "/losses/" in name or "/example/" in name]


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A folder outside the checkout with the committed files of `reports`, and nothing else."""
    directory = tmp_path_factory.mktemp("committed")
    for name in FILES:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, directory / name)
    return directory


@pytest.mark.parametrize("name", PAGES)
def test_a_page_opens_without_an_error_and_its_links_lead_to_files(page, copy, name):
    visit(page, (copy / name).as_uri())
    expect(page.locator("h1")).to_be_visible()

    for address in page.locator("a[href]").evaluate_all("links => links.map(link => link.href)"):
        link = urlparse(address)
        if link.scheme == "file":
            target = Path(url2pathname(link.path)).relative_to(copy)
            top = copy if target.is_relative_to("reports") else ROOT
            assert (top / target).exists(), address


def test_the_first_chapter_can_be_finished(page, copy):
    visit(page, (copy / "reports/lessons/index.html").as_uri())
    title = page.locator(".narration h2").text_content()

    page.keyboard.press("ArrowRight")
    expect(page.locator(".verdict")).to_contain_text("Lost despite the ✓")

    slider = page.locator(".rail input")
    for _ in range(page.locator(".strip").count()):
        slider.press("Home")
        slider.press("End")
        page.locator(".continue").click()
    expect(page.locator(".narration h2")).not_to_have_text(title)


@pytest.mark.missing_files
@pytest.mark.parametrize("name", RUN_PAGES)
def test_the_page_of_a_run_plays_in_an_empty_folder(page, player, tmp_path, name):
    alone = Path(shutil.copy(ROOT / name, tmp_path))
    visit(page, alone.as_uri())
    expect(page.locator("#incident svg:visible")).to_have_count(1)

    scroll_to(player.root)
    player.go(0)
    texts = {player.text.text_content() for _ in player.each_step()}
    assert len(texts) > 2
