"""No click, edit or reload loses what a visitor has made in the playground."""

import pytest
from playwright.sync_api import expect

from views import PHONE, box


@pytest.mark.parametrize("typed", ["rate = 6", "rat = 3"], ids=["valid", "mistaken"])
def test_undo_takes_back_a_typed_edit_and_no_more(page, playground, typed):
    playground.open(seconds=2)
    playground.act("Cut the power")
    before = playground.scenario()

    playground.editor.fill(before.replace("rate = 3", typed))
    if typed == "rate = 6":
        expect(page.locator("[name=rate]")).to_have_value("6")
    else:
        expect(playground.mistakes).to_be_visible()

    page.locator("[name=undo]").click()
    expect(playground.editor).to_have_value(before)
    expect(page.locator("[name=rate]")).to_have_value("3")
    playground.expect_no_mistakes()
    expect(playground.faults).to_have_count(1)


def test_nothing_can_be_typed_while_a_click_is_about_to_replace_the_text(page, playground):
    playground.open(seconds=2)

    with playground.frozen():
        page.locator("[name=rate]").fill("6")
        page.keyboard.press("Enter")
        expect(playground.editor).not_to_be_editable()
        page.locator("[name=stop]").click()

    expect(playground.editor).to_be_editable()


def test_a_double_click_on_undo_stays_on_the_page(page, playground):
    playground.open(seconds=2)
    first = playground.scenario()
    playground.act("Cut the power")

    page.locator("[name=undo]").evaluate("button => { button.click(); button.click(); }")
    expect(playground.faults).to_have_count(0)
    expect(playground.editor).to_have_value(first)
    expect(page.locator("[name=undo]")).to_be_disabled()


def test_a_reload_keeps_a_text_that_cannot_be_run(page, playground):
    playground.open(seconds=2)
    playground.act("Cut the power")
    before = playground.scenario()
    playground.editor.fill(before + "\n[[fault]]\nat = ")
    expect(playground.mistakes).to_be_visible()

    page.reload()
    expect(playground.editor).to_have_value(before + "\n[[fault]]\nat = ")
    expect(playground.mistakes).to_be_visible()
    expect(playground.faults).to_have_count(1)

    page.locator("[name=undo]").click()
    expect(playground.editor).to_have_value(before)


@pytest.mark.parametrize(
    "name, typed, value", [("rate", ".5", "0.5"), ("records", "030", "30"), ("rate", "1e1", "10")]
)
def test_a_number_field_takes_any_number(page, playground, name, typed, value):
    playground.open()
    field = page.locator(f"[name={name}]")
    field.fill(typed)
    field.press("Enter")

    expect(field).to_have_value(value)
    assert f"\n{name} = {value}\n" in playground.scenario()


def test_quick_clicks_all_count_and_are_all_saved(page, playground):
    playground.open(seconds=2)

    # These happen before any run has ended.
    with page.expect_download() as download:
        page.evaluate("""() => {
            const acks = document.querySelector('[name=acks]');
            acks.value = 'all';
            acks.dispatchEvent(new Event('change', { bubbles: true }));
            for (const button of ['[data-action=kill]', '[data-action=kill]', '[name=save]'])
                document.querySelector(button).click();
        }""")

    saved = download.value.path().read_text()
    assert saved == playground.scenario()
    assert 'acks = "all"' in saved
    assert saved.count("[[fault]]") == 1


@pytest.mark.stopped_server
def test_a_server_that_is_gone_is_reported_in_view(page, play):
    playground = play()
    playground.open(seconds=2, **PHONE)
    playground.stop_server()

    playground.choose("acks", "all")
    expect(playground.notice).to_contain_text("Is `faultline play` still running?")
    assert -1 < box(playground.notice).top < box(playground.notice).bottom < 600
    expect(page.locator("[name=acks]"), "it shows the run's value").to_have_value("1")


def test_a_click_that_cannot_be_run_says_so_and_can_be_undone(page, playground):
    playground.open(**PHONE)
    playground.editor.fill(playground.scenario().replace("rate = 3", "rat = 3"))
    expect(playground.mistakes).to_be_visible()
    before = playground.scenario()

    playground.act("Cut the power")
    expect(playground.notice).to_contain_text("could not be run")
    expect(playground.notice).to_be_in_viewport()

    page.locator("[name=undo]").click()
    expect(playground.editor).to_have_value(before)
