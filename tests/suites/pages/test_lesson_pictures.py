"""The picture of a lesson shows what the lesson is about."""

import pytest
from playwright.sync_api import expect

from program import CHAPTERS, COURSE
from views import LAPTOP, SMALL_PHONE, box, visit


def test_a_follower_may_not_know_what_is_committed(page, player, lessons):
    visit(page, lessons["11-epochs"])
    player.step()

    expect(player.cells(".unaware"), "record 5 at brokers 2 and 3").to_have_count(2)
    expect(player.legend).to_contain_text("does not know yet")
    expect(player.legend).not_to_contain_text("Not committed")


def test_a_partition_moves_in_the_lesson_on_rebalancing(page, player, lessons):
    visit(page, lessons["15-rebalance"])

    read_owners = "rows => rows.map(row => row.querySelector('.member')?.textContent)"
    by_step = [page.locator(".partition").evaluate_all(read_owners) for _ in player.each_step()]
    by_partition = [set(owners) - {None} for owners in zip(*by_step, strict=True)]
    assert any(len(owners) > 1 for owners in by_partition), by_step


def test_only_the_classic_protocol_stops_a_fast_member(page, player, lessons):
    visit(page, lessons["16-group-protocol"])
    assignments = page.locator(".map .is-consumer small")

    for _ in range(3):
        player.next_button.click()
    expect(assignments).to_have_text(["has no partition", "orders-2", "has no partition"])

    player.tabs.nth(1).click()
    expect(assignments).to_have_text(["orders-0", "orders-2", "orders-1"])


def test_a_controller_is_active_only_with_a_majority(page, player, lessons):
    visit(page, lessons["13-quorum"])

    roles = page.locator(".map .is-controller small")
    by_step = [roles.all_text_contents() for _ in player.each_step()]
    assert [step.count("stopped") for step in by_step] == [0, 1, 1, 2, 2, 2, 1]
    assert [step.count("★ active") for step in by_step] == [1, 0, 1, 0, 0, 0, 1]


def test_compaction_shows_keys_and_tombstones(page, player, lessons):
    visit(page, lessons["25-compaction"])
    player.slider.fill(player.slider.get_attribute("max"))

    expect(player.cells(".ghost")).to_have_text(["Ac0", "Bc1", "Cc2", "Dc0"])
    expect(player.cells(".tombstone")).to_have_text(["G∅c0", "H∅c1"])
    expect(player.legend).to_contain_text("tombstone")
    expect(player.legend).not_to_contain_text("epoch")


def test_an_open_transaction_holds_a_consumer_back(page, player, lessons):
    visit(page, lessons["18-transactions"])
    stable_offset = page.locator(".board .bar.lso")

    # Each of the three logs has two records, and so has the producer.
    player.step_to_question()
    expect(player.cells(".tx-open")).to_have_count(8)

    player.step()
    expect(stable_offset.first).to_have_text("last stable offset")

    player.step()
    expect(player.cells(".tx-open")).to_have_count(0)
    expect(player.cells(".tx-aborted")).to_have_count(8)
    expect(stable_offset).to_have_count(0)


def test_a_lesson_shows_the_files_of_a_log(page, player, lessons):
    visit(page, lessons["19-segments"])
    player.step(times=2)

    files = page.locator(".span")
    assert files.all_text_contents() == ["0.log · 1360 B", "8.log\n170 B", "510", "1020"]

    records = page.locator(".row:not(.sends) .c")
    assert box(files.nth(1)).left == box(records.nth(8)).left


@pytest.mark.parametrize("width", [390, 1366])
@pytest.mark.parametrize("number", [*range(19, 24), 25])
def test_lessons_about_files_are_shown_whole(page, player, lessons, number, width):
    visit(page, lessons[COURSE[number - 1].stem], width=width, height=800)

    for _ in player.walk(player.step):
        cut_off = page.locator(".board, .span").evaluate_all("""parts => parts
            .filter(part => part.scrollWidth > part.clientWidth + 1)
            .map(part => part.textContent)""")
        assert cut_off == [], player.when.text_content()

    assert f"faultline learn {number} --print" in page.locator(".exercise").inner_text()


def test_the_lesson_on_compaction_draws_its_table(page, player, lessons):
    visit(page, lessons["25-compaction"])
    values = page.locator(".tables td")
    expect(values).to_have_text(["latest value", "A", "B", "C"])

    player.step_to_question()
    expect(values, "it does not give away the answer").to_have_text(["latest value", *"???"])

    player.go_to_end()
    expect(values).to_have_text(["latest value", "–", "–", "F"])


def test_the_metadata_log_grows_only_with_a_majority(page, player, lessons):
    visit(page, lessons["13-quorum"])
    log = page.locator(".tables table")

    player.go(10)
    before = log.inner_text()
    player.go(26)
    assert log.inner_text() == before

    player.go(35)
    expect(log).to_contain_text("orders-0: leader 2")


def records_in(page, machine, selector=""):
    """The records in the box of a machine, each with its badge or its count."""
    return page.locator(f'[data-machine="{machine}"] .c{selector}')


def test_a_failover_shows_the_new_and_the_repeated_orders(page, player, lessons):
    visit(page, lessons["14-mirror"])
    player.step(times=5)

    expect(player.text).to_contain_text("(×2)")
    expect(records_in(page, "producer-1")).to_have_text([f"{name}✓" for name in "ABCDEFGH"])
    expect(records_in(page, "producer-1", ".lost")).to_have_text(["E✓", "F✓"])
    expect(records_in(page, "consumer-1")).to_have_text(["A×2", "B×2", "C×2", "D×2", *"EFGH"])


def test_a_shop_that_has_crashed_is_drawn_so(page, player, lessons):
    visit(page, lessons["18-transactions"])
    shops = page.locator(".is-producer small")

    player.go(2.2)
    expect(shops.first).not_to_have_text("stopped")

    player.go(4)
    expect(shops).to_have_text(["stopped", ""])


def test_the_lesson_on_rebalancing_explains_its_repeated_records(page, player, lessons):
    visit(page, lessons["15-rebalance"])
    player.tabs.nth(1).click()
    player.go_to_end()

    expect(page.locator(".numbers .is-reprocessed")).to_have_text("reprocessed offset 13–19")
    expect(player.text).to_contain_text("processed 7 records again")


def test_a_power_loss_wipes_only_the_copies_that_are_not_on_a_disk(page, course):
    visit(page, f"{course}#6/1/37")
    expect(page.locator(".verdict")).to_contain_text("Nothing is lost")

    read_kept = "cells => cells.filter(cell => !('wiped' in cell.dataset)).map(c => c.dataset.value)"
    kept = page.locator(".is-broker .c").evaluate_all(read_kept)
    assert page.locator("[data-wiped]").count() > 0
    assert len(set(kept)) == records_in(page, "producer-1").count()


@pytest.mark.parametrize("chapter", [4, 5])
def test_a_follower_beyond_its_limit_is_not_called_in_sync(page, course, chapter):
    follower = page.locator('[data-machine="broker-2"] .name')

    visit(page, f"{course}#{chapter}/1/41")
    expect(follower).to_contain_text("in synclate 17 of 30 s")

    visit(page, f"{course}#{chapter}/1/59")
    expect(follower).to_contain_text("still in the ISRlate 35 s > 30 s")


@pytest.mark.parametrize("strip", [1, 2])
def test_a_lost_acknowledgement_is_drawn(page, course, strip):
    messages = page.locator(".messages > span")

    visit(page, f"{course}#7/{strip}/21")
    expect(messages).to_have_text(["Dsent", "✓lost", "Dagain", "✓arrives"])

    visit(page, f"{course}#7/{strip}/25")
    expect(messages).to_have_count(0)


def test_the_premise_of_a_chapter_stays_after_the_first_move(page, course):
    visit(page, f"{course}#3/1")
    page.keyboard.press("ArrowRight")

    expect(page.locator(".task.solved")).to_be_visible()
    for premise in ["cable is cut", "acks=0"]:
        expect(page.locator(".narration")).to_contain_text(premise)


@pytest.mark.parametrize("screen", [SMALL_PHONE, LAPTOP])
@pytest.mark.parametrize("language", ["en", "zh"])
def test_the_handle_keeps_its_height_during_a_drag(page, course, screen, language):
    read_heights = """input => Array.from({ length: Number(input.max) + 1 }, (_, position) => {
        input.value = position;
        input.dispatchEvent(new Event('input'));
        return document.querySelector('.handle').getBoundingClientRect().top + scrollY;
    })"""

    moves = {}
    for chapter in range(1, len(CHAPTERS) + 1):
        visit(page, f"{course}?lang={language}#{chapter}/1", **screen)
        first = box(page.locator(".handle")).top
        heights = [first, *page.locator(".rail input").evaluate(read_heights)]
        moves[chapter] = round(max(heights) - min(heights))

    assert max(moves.values()) <= 1, moves


@pytest.mark.parametrize("screen", [SMALL_PHONE, LAPTOP])
@pytest.mark.parametrize("language", ["en", "zh"])
def test_the_handle_never_covers_a_heading_of_the_chart(page, course, screen, language):
    read_overlaps = """input => {
        const box = selector => document.querySelector(selector).getBoundingClientRect();
        const overlap = () => Math.max(
            box('.heads span:first-child').right - box('.handle span').left,
            box('.handle span').right - box('.heads span:last-child').left,
        );
        return [overlap(), ...[input.max, 0].map(position => {
            input.value = position;
            input.dispatchEvent(new Event('input'));
            return overlap();
        })];
    }"""

    overlaps = {}
    for chapter in range(1, len(CHAPTERS) + 1):
        visit(page, f"{course}?lang={language}#{chapter}/1", **screen)
        overlaps[chapter] = round(max(page.locator(".rail input").evaluate(read_overlaps)))

    assert max(overlaps.values()) <= 0, overlaps
