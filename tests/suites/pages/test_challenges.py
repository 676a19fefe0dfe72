"""The playground's challenges can be won with its buttons alone."""

import re
from pathlib import Path

import pytest
from playwright.sync_api import expect

from views import box, current_address, visit

FIND_FLAWS = Path(__file__).with_name("flaws.js").read_text()

KILL = "[data-action=kill]"
KILL_FOLLOWERS = [("broker-3", KILL), ("broker-2", KILL)]

# Each step selects a machine, and clicks a button wherever the last step has left the time.
SOLUTIONS = [
    KILL_FOLLOWERS,
    [("producer-1", "[data-action=slowNetwork]")],
    [("consumer-1", "[data-action=isolate]")],
    [*KILL_FOLLOWERS, ("broker-1", KILL), ("broker-3", ".end")],
    [*KILL_FOLLOWERS, ("broker-1", "[data-action=cutPower]")],
]


def click(playground, selector):
    playground.page.locator(selector).click()
    playground.wait_for_run()


def solve(playground, steps):
    for machine, button in steps:
        expect_standing(playground.page, "unsolved")
        playground.page.locator(f".map [data-machine={machine}]").click()
        click(playground, f".act {button}")
    expect_standing(playground.page, "solved")


def expect_standing(page, standing):
    expect(page.locator(".challenge:visible")).to_have_attribute("data-standing", standing)


@pytest.mark.parametrize("language", ["en", "zh"])
@pytest.mark.parametrize("width", [1280, 390])
def test_all_challenges_are_won_by_clicks(page, playground, pytestconfig, width, language):
    pictures = pytestconfig.getoption("pictures")
    hint = page.locator(".challenge details p")

    playground.open(width=width)
    if language == "zh":
        playground.language_button.click()

    for number, steps in enumerate(SOLUTIONS, start=1):
        click(playground, "[name=challenges]" if number == 1 else "[name=harder]")
        expect(hint).to_be_hidden()
        page.locator(".challenge summary").click()
        expect(hint).to_be_visible()

        solve(playground, steps)
        for text in page.locator(".goal, .standing span, .challenge details p").all_text_contents():
            assert text.endswith(("。", "？") if language == "zh" else (".", "?"))

        page.evaluate("scrollTo(0, 0)")
        if pictures:
            page.screenshot(path=pictures / f"challenge-{number}-{width}-{language}.png")
        assert page.evaluate(FIND_FLAWS) == []

    expect(page.locator(".levels button")).to_have_text([re.compile("✓")] * len(SOLUTIONS))
    expect(page.locator("[name=harder]")).to_be_hidden()


def test_a_solution_survives_a_link_and_an_undo_but_no_other_setting(page, playground):
    playground.open()
    first = playground.scenario()
    click(playground, "[name=challenges]")
    solve(playground, SOLUTIONS[0])

    visit(page, current_address(page))
    expect_standing(page, "solved")

    click(playground, "[name=retry]")
    expect_standing(page, "unsolved")
    click(playground, "[name=undo]")
    expect_standing(page, "solved")

    playground.choose("min.insync.replicas", "3")
    expect(page.locator(".standing")).to_contain_text("you changed more than the faults")

    click(playground, "[name=leave]")
    expect(page.locator(".challenge")).to_be_hidden()
    expect(playground.editor).to_have_value(first)


def test_the_page_says_why_a_fault_does_not_count(page, playground):
    playground.open()
    click(playground, "[name=challenges]")
    click(playground, ".levels :nth-child(4)")

    playground.act("Cut the power")
    expect(page.locator(".standing")).to_contain_text("more power losses")

    playground.editor.fill(playground.scenario().replace("power-loss", "controlled-shutdown"))
    expect(page.locator(".standing")).to_contain_text("the buttons do not offer")


def test_a_consumer_can_be_killed_while_the_logs_are_visible(page, playground):
    playground.open(width=1280, folded=True)
    page.set_viewport_size({"width": 1280, "height": 800})
    click(playground, "[name=challenges]")
    click(playground, ".levels button >> nth=2")

    last_log = page.locator(".board .row", has_text="Broker 3")
    assert box(last_log).bottom <= box(page.locator(".deck")).top

    solve(playground, [("consumer-1", KILL)])


def test_a_reload_keeps_the_solved_challenges(page, playground):
    playground.open()
    click(playground, "[name=challenges]")
    solve(playground, SOLUTIONS[0])
    click(playground, "[name=harder]")

    page.reload()
    expect(page.locator(".levels button")).to_have_text(["1✓", "2", "3", "4", "5"])
