"""The tabs of a report, which switch between its variants, and the same report on paper."""

import pytest
from playwright.sync_api import expect

from program import faultline
from views import box, current_address, scroll_to, visit

# An A4 sheet within Chromium's margins, in CSS pixels.
SHEET = {"width": 718, "height": 1047}


@pytest.fixture(scope="session")
def fixed_report(tmp_path_factory):
    """Only the report on a single scenario has experiments."""
    directory = tmp_path_factory.mktemp("fixed")
    faultline("run", "leader-power-loss", "--out", ".", cwd=directory)
    return (directory / "report.html").as_uri()


def tab(page, name):
    return page.locator(".views").get_by_text(name, exact=True).locator("visible=true")


def test_the_first_screen_has_the_verdict_why_and_the_fix(page, fixed_report):
    visit(page, fixed_report, width=1280)

    cards = page.locator(".card:visible")
    expect(cards).to_contain_text(["acks=all", "acknowledged before replication", "--set acks=all"])
    assert all(box(card).bottom < 500 for card in cards.all())


def test_tabs_switch_the_chart_and_markers_number_what_happened(page, fixed_report):
    visit(page, fixed_report, width=1280)
    chart = page.locator("#incident svg:visible")

    expect(chart).to_contain_text("50 records")
    assert chart.locator("circle").count() == page.locator(".events li:visible").count() > 5

    page.locator(".views label", has_text="with the fix").click()
    expect(chart).to_contain_text("Power loss of broker 1")
    expect(chart).not_to_contain_text("Lost")


@pytest.mark.parametrize("width", [390, 1280])
@pytest.mark.parametrize(
    ("variant", "why", "harm"),
    [
        ("acks=0", "Why (acks=0, 300 of 350)", "350 records"),
        ("acks=1", "Why (acks=1): acknowledged before replication", "50 records"),
        ("acks=all", "Not with acks=all: acknowledged before replication", "Write outage"),
    ],
)
def test_a_tab_has_the_reasons_of_its_variant(page, player, fixed_report, width, variant, why, harm):
    visit(page, fixed_report, width=width)
    tab(page, variant).click()

    titles = page.locator(".card:not(.action) h2:visible")
    expect(titles.first).to_contain_text(why)
    assert all(variant in title for title in titles.all_inner_texts())

    chart = page.locator("#incident svg:visible")
    expect(chart.locator("title")).to_contain_text(f"{variant},")
    expect(chart).to_contain_text(harm)
    assert chart.locator("circle").count() == page.locator(".events li:visible").count() > 3

    expect(page.locator(".sequence svg:visible")).to_contain_text(variant)
    assert player.root.evaluate("player => player.moment.run.label") == variant
    expect(page.locator("#trials")).to_be_visible(visible=variant == "acks=1")


def test_the_whys_of_a_variant_add_up_to_its_loss(page, fixed_report):
    visit(page, fixed_report)
    tab(page, "acks=0").click()

    expect(page.locator(".card h2:visible")).to_contain_text(["300 of 350", "50 of 350"])


def test_the_one_row_of_tabs_is_in_sight_beside_the_player(page, player, fixed_report):
    visit(page, fixed_report)
    scroll_to(player.root)
    expect(player.tabs.first).to_be_hidden()
    expect(page.locator(".views")).to_be_in_viewport()

    tab(page, "acks=all").click()
    expect(player.text).to_be_in_viewport()


def test_the_tabs_follow_the_player_and_its_address(page, fixed_report):
    visit(page, fixed_report)
    page.locator("#details section .fold > summary").first.click()
    page.locator(".account a:visible").first.click()
    expect(page.locator(".views :checked")).to_have_attribute("data-label", "acks=0")

    tab(page, "acks=all").click()
    visit(page, current_address(page))
    expect(page.locator(".views :checked")).to_have_attribute("data-label", "acks=all")


def test_a_time_in_the_details_leaves_the_tab_of_the_fix(page, player, fixed_report):
    visit(page, fixed_report)
    page.locator("#details section .fold > summary").first.click()
    tab(page, "acks=0").click()
    page.locator(".views label", has_text="with the fix").click()

    page.locator(".account a:visible").first.click()
    expect(player.text).to_be_in_viewport()


def test_the_tabs_of_two_settings_are_all_in_sight_on_a_phone(page, tmp_path):
    faultline("run", "latest-skips-new-partition", "--no-experiments", "--out", ".", cwd=tmp_path)
    visit(page, (tmp_path / "report.html").as_uri(), width=390)

    expect(page.locator(".axes")).to_contain_text("auto.offset.reset, group.protocol")
    for name in ["latest, classic", "earliest, consumer"]:
        expect(tab(page, name)).to_be_in_viewport(ratio=1)


def test_paper_has_every_variant_and_every_fold_and_cuts_no_picture(page, fixed_report):
    visit(page, fixed_report, **SHEET)
    page.emulate_media(media="print")

    expect(page.locator("#incident svg:visible")).to_have_count(4)
    expect(page.locator(".events:visible")).to_have_count(3)
    expect(page.locator(".sequence svg:visible")).to_have_count(3)
    for content in page.locator("#details details > :not(summary)").all():
        assert content.evaluate("content => content.checkVisibility()")

    for figure in page.locator("figure:visible").all():
        expect(figure).to_have_css("break-inside", "avoid")
        assert box(figure).height <= SHEET["height"]
        assert box(figure).right <= SHEET["width"]


def test_the_markdown_for_a_change_request_has_the_price(page, fixed_report):
    visit(page, fixed_report)

    price = page.locator(".card.action:visible .note", has_text="Price").inner_text()
    assert price in page.locator("#comparison [lang=en] pre").text_content()
