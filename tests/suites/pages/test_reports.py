"""What a report shows."""

import json
import re

import pytest
from playwright.sync_api import expect

from program import FIRST_SCENARIOS, PLANTED_SCENARIO, faultline
from views import WIDTHS, visit


def test_a_report_opens_where_a_record_was_lost(page, player, loss_report):
    visit(page, loss_report)

    expect(player.selected_tab).to_have_text("acks=1")
    expect(player.text).to_contain_text("lost power")
    assert player.cells(".lost").count() > 5


def test_a_report_has_its_answer_and_its_player_in_both_languages(page, player, loss_report):
    answer = "after writing only to its own log"
    visit(page, loss_report)
    expect(page.locator(".fold[open]")).to_have_count(0)
    assert answer in page.locator("body").inner_text()

    player.language_button.click()
    expect(page.locator("h1")).to_contain_text("丢失", use_inner_text=True)
    expect(player.text).to_contain_text("断电")
    assert answer not in page.locator("body").inner_text()


def test_times_in_the_account_lead_to_their_moments(page, player, loss_report):
    visit(page, loss_report)
    page.locator("#details section .fold > summary").first.click()
    link = page.locator(".account a").first
    time = link.text_content().removesuffix("s")

    link.click()
    expect(player.when).to_have_text(re.compile(f"^{re.escape(time)}"))


@pytest.mark.parametrize("width", WIDTHS)
def test_a_report_has_one_layout_of_each_picture(page, loss_report, width):
    visit(page, loss_report, width=width)

    expect(page.locator("#incident svg:visible")).to_have_count(1)
    expect(page.locator(".sequence svg:visible")).to_have_count(1)


def test_a_report_draws_its_failure_in_both_languages(page, player, loss_report):
    visit(page, loss_report)
    diagram = page.locator(".sequence svg:visible")
    for part in ["Produce", "Fetch", "never arrives", "power loss", "150 to 199"]:
        expect(diagram).to_contain_text(part)

    player.language_button.click()
    expect(diagram).to_contain_text("断电")


@pytest.mark.parametrize("name", [*FIRST_SCENARIOS, PLANTED_SCENARIO])
def test_a_diagram_can_be_read_without_scrolling_sideways(page, player, collection, name):
    visit(page, (collection / name / "report.html").as_uri())
    texts = page.locator(".sequence svg:visible text")

    for _language in ["en", "zh"]:
        for width in WIDTHS:
            page.set_viewport_size({"width": width, "height": 900})
            unreadable = texts.evaluate_all("""texts => texts.filter(text => {
                const { left, right } = text.getBoundingClientRect();
                const frame = text.ownerSVGElement.getBoundingClientRect();
                const size = parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a;
                return size < 11 || left < frame.left || right > Math.min(frame.right, innerWidth);
            }).map(text => text.textContent)""")
            assert texts.count() > 0
            assert unreadable == [], width
        player.language_button.click()


@pytest.mark.parametrize("name", [*FIRST_SCENARIOS, PLANTED_SCENARIO])
def test_a_tile_has_each_number_by_which_texts_call_its_record(page, collection, name):
    visit(page, (collection / name / "report.html").as_uri())
    tiles = page.locator(".row:not(.sends) .c.chosen").evaluate_all("""tiles => tiles.map(tile =>
        `${tile.firstChild.data} ${getComputedStyle(tile, '::before').content}`)""")

    runs = json.loads((collection / name / "report.json").read_text())["runs"]
    explanations = [run["accounts"][0] for run in runs if run["accounts"]]
    told = [{explanation.get("value"), explanation.get("offset")} for explanation in explanations]
    shown = [{int(number) for number in re.findall(r"\d+", tile)} for tile in tiles]
    assert any(numbers in told for numbers in shown), (tiles, told)


def test_a_group_report_blames_the_crash_in_words_and_in_red(page, tmp_path):
    # The experiments name the crash, and a collection of scenarios has none.
    faultline("run", "commit-before-processing", "--out", ".", cwd=tmp_path)
    visit(page, (tmp_path / "report.html").as_uri())

    events = page.locator(".events:visible")
    expect(events).to_contain_text("The crash of consumer-1")
    assert events.inner_text().count("consumer-1 (group billing)") == 1
    red = page.locator(".sequence svg:visible text[fill='#c22a3a']")
    assert " ".join(red.all_text_contents()) == "crashes, without closing its consumer"


def test_the_key_to_the_chart_says_what_its_lag_counts(page, group_report):
    visit(page, group_report)
    expect(page.locator("#incident svg:visible")).to_contain_text("waiting records")

    key = page.locator(".fold", has_text="How the chart maps to Kafka")
    expect(key.locator("p", has_text="The lag of a group")).to_contain_text("not yet processed")
    expect(key.locator("p", has_text="high watermark")).to_contain_text("Total consumer lag")


def test_a_healthy_run_draws_no_failure(page, healthy_report):
    visit(page, healthy_report)

    expect(page.locator(".sequence svg:visible")).to_have_count(0)


def test_a_group_marks_the_records_that_it_has_skipped(page, player, group_report):
    visit(page, group_report)
    player.go_to_end()

    marks = ",".join(page.locator(".numbers .is-skipped").all_text_contents())
    ranges = re.findall(r"(\d+)–(\d+)", marks)
    assert sum(int(last) - int(first) + 1 for first, last in ranges) == 40, marks

    player.go(0)
    expect(page.locator(".group .is-skipped"), "it does not give away the end").to_have_count(0)


def test_long_record_numbers_are_shown_whole(page, player, eight_producers_report):
    visit(page, eight_producers_report)
    cells = player.cells().evaluate_all("""cells => cells
        .filter(cell => cell.dataset.value > 0)
        .map(cell => {
            const label = new Range();
            label.selectNode(cell.firstChild);
            return {
                value: Number(cell.dataset.value),
                label: cell.firstChild.data,
                fits: label.getBoundingClientRect().width <= cell.clientWidth,
            };
        })""")

    assert any(cell["value"] >= 1_000_000 for cell in cells)
    for cell in cells:
        assert cell["label"] == str(cell["value"])
        assert cell["fits"], cell

    expect(player.legend).to_contain_text("of producer 2 are numbered from 1000000")


def test_an_assessment_has_its_answer_and_its_fix(page, assessment):
    visit(page, assessment)
    expect(page.locator("h1")).to_contain_text("Not known")
    expect(page.locator("#classes")).to_contain_text("min.insync.replicas=2")

    page.locator("#by-prefix").check()
    expect(page.locator("#classes")).to_be_hidden()
