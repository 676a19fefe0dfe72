"""How a visitor moves through a run, with the mouse and the keyboard."""

import re

import pytest
from playwright.sync_api import expect

from views import current_address, scroll_to, visit


@pytest.fixture(autouse=True)
def open_report(page, player, loss_report):
    visit(page, loss_report)
    # The player takes arrow keys only while it is on the screen.
    scroll_to(player.root)


def test_keys_lead_from_step_to_step(page, player):
    before = player.when.text_content()

    page.keyboard.press("ArrowLeft")
    expect(player.when).not_to_have_text(before)

    page.keyboard.press("ArrowRight")
    expect(player.when).to_have_text(before)

    page.keyboard.press("Shift+ArrowRight")
    expect(player.when, "a single change is no step").not_to_contain_text("step")


def test_a_caption_appears_only_with_its_picture(page, player):
    decisive = player.text.text_content()
    decided_at = player.root.evaluate("player => player.moment.at")
    page.keyboard.press("ArrowLeft")
    before = player.text.text_content()

    page.emulate_media(reduced_motion="no-preference")
    page.wait_for_function("!matchMedia('(prefers-reduced-motion: reduce)').matches")
    # The click and the look at the caption are one task, so the animation cannot end between them.
    at, text = player.root.evaluate("""player => {
        player.querySelector('.next').click();
        return [player.moment.at, player.querySelector('.say .text').textContent];
    }""")
    assert at < decided_at
    assert text == before != decisive

    expect(player.text).to_have_text(decisive)
    assert player.root.evaluate("player => player.moment.at") == decided_at


def test_the_slider_moves_through_every_change(player):
    player.slider.fill("0")
    expect(player.when).to_have_text(re.compile(r"^0\.000 s"))
    expect(player.cells(".lost")).to_have_count(0)

    player.slider.press("ArrowRight")
    expect(player.when).to_contain_text("step 1")
    expect(player.slider).to_have_attribute("aria-valuetext", re.compile("step 1"))


def test_every_moment_has_an_address(page, player):
    page.keyboard.press("ArrowLeft")

    for key in ["ArrowRight", "Shift+ArrowRight"]:
        page.keyboard.press(key)
        moment = player.when.text_content()
        text = player.text.text_content()

        visit(page, current_address(page))
        scroll_to(player.root)
        expect(player.when).to_have_text(moment)
        expect(player.text).to_have_text(text)


def test_a_tab_shows_the_same_moment_of_another_run(page, player):
    faults = page.locator(".faults")
    expect(faults).to_contain_text("Power loss of broker")

    page.locator(".views label").nth(2).click()
    expect(player.selected_tab).to_have_text("acks=all")
    expect(faults).to_contain_text("Power loss of broker")
    expect(player.cells(".lost")).to_have_count(0)

    page.keyboard.press("ArrowLeft")
    expect(player.selected_tab).to_have_text("acks=1")


def test_a_record_tells_its_life(page, player):
    page.locator(".sends .c.lost").first.click()
    for part in ["sent record", "acknowledged", "last copy"]:
        expect(player.life).to_contain_text(part, use_inner_text=True)
    assert player.life.locator("svg .told").count() > 1, "the diagram shows the messages"

    first_event = player.life.locator("li button").first
    first_event.click()
    expect(first_event).not_to_contain_class("future")

    page.keyboard.press("Escape")
    expect(player.life).to_have_js_property("hidden", True)


def test_records_are_reached_by_keyboard(page, player):
    focused = page.locator(":focus")
    player.cells('[tabindex="0"]').first.focus()
    first = focused.get_attribute("data-value")

    page.keyboard.press("ArrowRight")
    second = focused.get_attribute("data-value")
    assert second != first

    page.keyboard.press("Enter")
    expect(player.life.locator("h3")).to_have_text(re.compile(f"^Record {second}"))
