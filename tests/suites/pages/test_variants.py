"""The tabs of a report, which switch between its variants, and the same report on paper."""

import json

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


# For each variant: the title of its first Why, a text of its chart, and the harm in its diagram.
REASONS = {
    "acks=0": ("Why (acks=0): fire and forget", "350 records", "350 of 500 sent records"),
    "acks=1": (
        "Why (acks=1): acknowledged before replication",
        "50 records",
        "50 of 500 acknowledged records",
    ),
    "acks=all": (
        "Not with acks=all: acknowledged before replication",
        "Write outage",
        "write outage of 4.1 s",
    ),
}


@pytest.mark.parametrize("width", [390, 1280])
@pytest.mark.parametrize("variant", REASONS)
def test_a_tab_has_the_reasons_of_its_variant(page, player, fixed_report, width, variant):
    why, harm, drawn_harm = REASONS[variant]
    visit(page, fixed_report, width=width)
    tab(page, variant).click()

    titles = page.locator(".card:not(.action) h2:visible")
    expect(titles.first).to_contain_text(why)
    assert all(variant in title for title in titles.all_inner_texts())

    chart = page.locator("#incident svg:visible")
    expect(chart.locator("title")).to_contain_text(f"{variant},")
    expect(chart).to_contain_text(harm)
    assert chart.locator("circle").count() == page.locator(".events li:visible").count() > 3

    # A diagram names the settings that caused its harm, and acks is no cause of an outage.
    diagram = page.locator(".sequence svg:visible")
    cause = "broker.session.timeout.ms=3000" if variant == "acks=all" else variant
    expect(diagram).to_contain_text(f"With {cause}")
    assert drawn_harm in diagram.get_attribute("aria-label")
    assert player.root.evaluate("player => player.moment.run.label") == variant
    expect(page.locator("#trials")).to_be_visible(visible=variant == "acks=1")


def test_a_why_about_a_later_record_names_the_whole_loss(page, fixed_report):
    visit(page, fixed_report)
    tab(page, "acks=0").click()

    why = page.locator(".card:visible", has_text="fire and forget")
    expect(why).to_contain_text("treated record 200 as written")
    expect(why).to_contain_text("350 records of orders-0 are lost. The first of them is record 150.")


def test_the_whys_of_a_run_add_up_to_its_loss(page, tmp_path):
    (tmp_path / "two.toml").write_text("""# Each producer loses records in its own way.
        topic = [{ name = "orders", replication-factor = 3 }]
        workload = [
            { kind = "produce", topic = "orders", acks = 0, records = 200, rate = 50 },
            { kind = "produce", topic = "orders", acks = 1, records = 200, rate = 50 },
        ]

        [[fault]]
        at = "1s"
        do = "delay"
        from = "follower(orders-0)"
        to = "leader(orders-0)"
        by = "2s"
        for = "3s"

        [[fault]]
        at = "2s"
        do = "power-loss"
        target = "leader(orders-0)"
        for = "20s"
    """)
    faultline("run", "two.toml", "--no-experiments", "--out", "out", cwd=tmp_path)
    [run] = json.loads((tmp_path / "out/report.json").read_text())["runs"]
    visit(page, (tmp_path / "out/report.html").as_uri())

    lost = run["metrics"]["lost"]
    parts = [mode["amount"] for mode in run["modes"] if mode["harm"] == "lost"]
    assert len(parts) == 2
    assert sum(parts) == lost
    expect(page.locator(".card h2:visible")).to_contain_text([f"{n} of {lost}" for n in parts])


def test_the_one_row_of_tabs_is_in_sight_beside_the_player(page, player, fixed_report):
    visit(page, fixed_report)
    scroll_to(player.root)
    expect(player.tabs.first).to_be_hidden()
    expect(page.locator(".views")).to_be_in_viewport()

    tab(page, "acks=all").click()
    expect(player.text).to_be_in_viewport()


@pytest.mark.parametrize("width", [390, 1280])
@pytest.mark.parametrize("name", ["#incident", "#messages", "#steps"])
def test_a_section_stays_in_its_place_when_the_tab_changes(page, fixed_report, width, name):
    visit(page, fixed_report, width=width)
    section = page.locator(name)
    scroll_to(section)
    top = box(section).top

    for variant in ["acks=all", "acks=0", "acks=1"]:
        tab(page, variant).click()
        assert box(section).top == pytest.approx(top, abs=2), variant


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


def test_paper_has_room_beside_the_last_column_of_all_metrics(page, fixed_report):
    visit(page, fixed_report, **SHEET)
    page.emulate_media(media="print")

    edge = box(page.locator("html")).right
    tables = page.locator("table.metrics:visible").all()
    assert tables
    assert all(box(table).right <= edge - 8 for table in tables)


def test_the_markdown_for_a_change_request_has_the_price(page, fixed_report):
    visit(page, fixed_report)

    price = page.locator(".card.action:visible .note", has_text="Price").inner_text()
    markdown = page.locator("#comparison [lang=en] pre", has_text="| Who | Change |")
    assert price in markdown.text_content()
