"""The pages of `fuzz` and `durability`. A cell opens the run that gave it its value."""

import json
import re
import shlex
import subprocess

import pytest
from playwright.sync_api import expect

from program import PROGRAM, ROOT
from views import visit

# Its losses and its outages are worst in different runs, and some of its runs duplicate records.
ORDERS = """# No order is lost while one machine fails.
topic = [{ name = "orders", replication-factor = 3, config = { "min.insync.replicas" = 2 } }]
workload = [{ kind = "produce", topic = "orders", acks = 1, records = 200, rate = 20 }]
tolerate = { machines = 1, kinds = ["crash", "power-loss", "stop", "isolate"] }
expect."*" = { lost = 0, write-outage = "< 5s" }
"""


def search(command, directory, *options):
    (directory / "orders.toml").write_text(ORDERS)
    line = [PROGRAM, command, "orders.toml", "--out", "out", *options]
    assert subprocess.run(line, cwd=directory, check=False).returncode == 1
    return directory / "out"


def metrics_of(command, folder, out):
    """Runs a command of a page in the folder of that page."""
    line = [PROGRAM, *shlex.split(command)[1:], "--no-experiments", "--format", "json"]
    result = subprocess.run([*line, "--out", out], cwd=folder, capture_output=True, check=False)
    return json.loads(result.stdout)["runs"][0]["metrics"]


@pytest.fixture(scope="module")
def campaign(tmp_path_factory):
    return search("fuzz", tmp_path_factory.mktemp("fuzz"), "--seeds", "6", "--failures", "9")


def test_a_red_cell_of_a_campaign_opens_its_run_which_leads_back(page, campaign):
    visit(page, (campaign / "campaign.html").as_uri())
    cells = page.locator(".incidents td.bad a")
    assert cells.count() > page.locator(".incidents .failed").count() > 1

    for cell in cells.all():
        value = cell.inner_text().strip("✗ *")
        cell.click()
        expect(page.locator("h1")).to_contain_text("FAIL")
        expect(page.locator(".verdict .is-bad td.n:visible")).to_contain_text([value])

        page.locator(".home").click()
        expect(page.locator(".incidents")).to_be_visible()


def test_the_title_of_a_row_opens_no_other_run_than_its_cells(page, campaign):
    visit(page, (campaign / "campaign.html").as_uri())

    rows = page.locator(".incidents .failed", has=page.locator("th a")).all()
    assert rows
    for row in rows:
        assert len({link.get_attribute("href") for link in row.locator("a").all()}) == 1


def test_the_chart_of_a_campaign_draws_every_run(page, campaign):
    visit(page, (campaign / "campaign.html").as_uri())
    assert "one in 1 " not in page.locator("main").inner_text()

    labels = [text.strip() for text in page.locator(".chart svg text").all_text_contents()]
    bars = [int(label.split()[0]) for label in labels if re.fullmatch(r"\d+ runs?", label)]
    assert len(bars) > 1
    assert sum(bars) == 6


def test_each_harm_in_the_durability_report_of_a_file_opens_its_run(page, tmp_path):
    folder = search("durability", tmp_path, "--seeds", "1", "--schedules", "1")
    visit(page, (folder / "report.html").as_uri())
    assert "0 racks" not in page.locator("main").inner_text()

    cells = page.locator(".matrix td a:is(.grave, .slight)").all()
    assert len(cells) > 5
    harms = [re.findall(r"([\d,]+) (lost|twice)", cell.inner_text()) for cell in cells]
    assert sum(map(len, harms)) > 1

    for cell, own in zip(cells, harms, strict=True):
        cell.click()
        dialog = page.locator(".cause:visible")
        expect(dialog).to_contain_text("in the folder of this report")

        commands = dialog.locator("pre").all_inner_texts()
        runs = [metrics_of(command, folder, tmp_path / "run") for command in commands]
        for nth, (count, harm) in enumerate(own):
            metric = {"lost": "lost", "twice": "duplicated"}[harm]
            candidates = runs[:1] if nth == 0 else runs
            assert int(count.replace(",", "")) in [run[metric] for run in candidates], commands

        page.keyboard.press("Escape")
        expect(dialog).to_have_count(0)


def test_a_cell_of_the_committed_durability_report_opens_the_run_of_its_median(page, tmp_path):
    folder = ROOT / "reports/durability"
    visit(page, (folder / "report.html").as_uri(), width=1280)
    expect(page.locator(".matrix .chosen")).to_contain_text("min.insync.replicas=2")

    # The runs of the first column are the cheapest.
    for cell in page.locator(".matrix td:first-of-type a:is(.grave, .slight)").all():
        cell.click()
        dialog = page.locator(".cause:visible")
        metrics = metrics_of(dialog.locator("pre").first.inner_text(), folder, tmp_path)
        lost = metrics["lost"] or metrics["missing"]
        assert f"{lost:,}" == cell.locator("b").inner_text()
        page.keyboard.press("Escape")

    page.locator(".matrix td a").first.click()
    expect(dialog).to_contain_text("Fire and forget")
    expect(dialog).to_contain_text("faultline run cells/restart-acks-0.toml")
