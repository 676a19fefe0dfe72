"""The reports of several scenarios, and their index."""

import re

import pytest
from playwright.sync_api import expect

from program import FIRST_SCENARIOS, PLANTED_SCENARIO, faultline
from views import LAPTOP, PHONE, box, visit


def test_the_index_opens_with_a_picture_and_five_scenarios(page, index):
    visit(page, index, **LAPTOP)

    expect(page.locator(".chart title").first).to_contain_text("Only acks=all kept every record")
    expect(page.locator("#start a")).to_have_text(FIRST_SCENARIOS)
    assert box(page.locator("#start")).bottom <= LAPTOP["height"]


def test_the_index_keeps_planted_defects_apart(page, index):
    visit(page, index, **LAPTOP)
    expect(page.locator("#kafka summary b")).to_have_text(["acks", "groups", "network"])
    expect(page.locator("#planted a")).to_have_text([PLANTED_SCENARIO])
    assert PLANTED_SCENARIO not in page.locator("#kafka a").all_text_contents()

    page.locator("#planted a").click()
    expect(page.locator("body")).to_contain_text("switches on a defect", use_inner_text=True)


def test_the_index_shows_its_results_on_a_phone_and_filters_them(page, index):
    visit(page, index, **PHONE)
    expect(page.locator("h1")).to_contain_text("7 of 7 scenarios")
    for result in page.locator("td, li div").all():
        assert box(result).right <= PHONE["width"]

    page.get_by_label("Filter by word").fill("skipped")
    expect(page.locator("details li a:visible")).to_have_text(["commit-before-processing"])

    page.locator("#start li").first.click()
    expect(page).to_have_title(re.compile("leader-power-loss"))


@pytest.mark.parametrize(
    "words, scenario",
    [
        ("leader power", "leader-power-loss"),
        (" Power  LEADER ", "leader-power-loss"),
        ("min isr", "min-isr-1"),
    ],
)
def test_the_filter_finds_words_in_any_order_and_survives_back(page, index, words, scenario):
    found = page.locator("details li a:visible")
    visit(page, index)
    page.get_by_label("Filter by word").fill(words)
    names = found.all_text_contents()
    assert scenario in names
    assert "healthy-cluster" not in names

    found.first.click()
    expect(page.locator(".player")).to_be_attached()
    page.go_back()
    expect(found).to_have_text(names)


def test_a_chart_on_a_phone_is_enlarged_by_a_tap(page, index):
    visit(page, index, **PHONE)
    chart = page.locator(".chart svg").first
    assert box(chart).width < PHONE["width"]
    assert "Only acks=all" in page.locator("figcaption").first.inner_text()

    page.locator(".chart div").first.click()
    assert box(chart).width > 700
    assert page.evaluate("document.scrollingElement.scrollWidth") <= PHONE["width"]


def test_a_report_leads_back_to_its_index(page, loss_report):
    visit(page, loss_report)

    page.locator(".home").click()
    expect(page.locator("#start")).to_be_visible()


@pytest.mark.missing_files
def test_a_page_of_a_large_collection_works_alone(page, player, tmp_path):
    options = ["--no-experiments", "--out"]
    faultline("run", "leader-power-loss", *options, "single", cwd=tmp_path)
    faultline("run", "acks", "lessons", *options, "all", cwd=tmp_path)

    texts = []
    for folder in ["single", "all/leader-power-loss"]:
        alone = (tmp_path / folder / "report.html").replace(tmp_path / "alone.html")
        visit(page, alone.as_uri())
        expect(page.locator("#incident svg:visible")).to_have_count(1)
        expect(player.cells().first).to_be_attached()
        texts.append(page.locator("main").inner_text())

    assert texts[0] == texts[1]
