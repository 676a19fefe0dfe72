"""The page that opens the course, on which the reader drags the moment of a failure."""

from itertools import product
from pathlib import Path
from urllib.request import urlopen

import pytest
from playwright.sync_api import expect

from program import CHAPTERS, faultline
from views import SMALL_PHONE, box, current_address, visit

FIND_FLAWS = Path(__file__).with_name("flaws.js").read_text()

# The picture, the sentences about it, and the handle with its strips.
TOGETHER = ".narration .say, .narration .task, .map .node, .later, .verdict, .handle span, .strip"


def middle_of_handle(page):
    handle = box(page.locator(".handle span"))
    return handle.left + handle.width / 2, handle.top + handle.height / 2


def drag_by_mouse(page, distance):
    x, y = middle_of_handle(page)
    page.mouse.move(x, y)
    page.mouse.down()
    page.mouse.move(x + distance, y, steps=4)
    page.mouse.up()


def drag_by_finger(page, distance):
    x, y = middle_of_handle(page)
    browser = page.context.new_cdp_session(page)
    browser.send("Emulation.setTouchEmulationEnabled", {"enabled": True})

    for kind, part in [("touchStart", 0), ("touchMove", 0.7), ("touchMove", 1)]:
        points = [{"x": x + distance * part, "y": y}]
        browser.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})
    browser.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})


def drag_by_keyboard(page, distance):
    page.keyboard.press("ArrowRight" if distance > 0 else "ArrowLeft")


def try_every_position(page):
    """Yields at each position of the handle."""
    slider = page.locator(".rail input")
    slider.focus()
    page.keyboard.press("End")
    page.keyboard.press("Home")
    yield
    for _ in range(int(slider.get_attribute("max"))):
        page.keyboard.press("ArrowRight")
        yield


@pytest.mark.parametrize("distance", [-16, 16])
@pytest.mark.parametrize("drag", [drag_by_mouse, drag_by_finger, drag_by_keyboard])
def test_the_first_drag_loses_an_order(page, course, drag, distance):
    visit(page, course, **SMALL_PHONE)
    expect(page.locator(".verdict")).to_be_empty()

    drag(page, distance)
    expect(page.locator(".verdict")).to_contain_text("Lost despite the ✓")
    expect(page.locator(".sends [data-lost] u").first, "it keeps its ✓").to_have_text("✓")
    assert page.locator(".bars .is-lost:not(.untried)").count() > 0


@pytest.mark.parametrize("language", ["en", "zh"])
def test_every_position_of_every_chapter_fits_a_phone(page, course, language):
    visit(page, f"{course}#1/1/{language}", **SMALL_PHONE)
    outside = """(parts, height) => parts
        .filter(part => part.checkVisibility())
        .map(part => [part.className, part.getBoundingClientRect()])
        .filter(([, box]) => box.top < 0 || box.bottom > height || box.right > innerWidth)
        .map(([name]) => name)"""

    titles = set()
    while not page.locator("#more:focus").count():
        titles.add(page.locator(".narration h2").text_content())
        for _ in try_every_position(page):
            hidden = page.locator(TOGETHER).evaluate_all(outside, SMALL_PHONE["height"])
            assert hidden == [], current_address(page)
            expect(page.locator(".verdict")).not_to_be_empty()
        page.locator(".continue").click()

    assert len(titles) == len(CHAPTERS)


@pytest.mark.parametrize("chapter", range(1, len(CHAPTERS) + 1))
def test_a_chapter_can_be_read_in_light_and_dark(page, course, chapter):
    for width, scheme in product([390, 1400], ["light", "dark"]):
        visit(page, f"{course}#{chapter}/1/en", width=width, scheme=scheme)
        page.locator(".rail input").focus()
        for key in ["Home", "End", *["ArrowLeft"] * 15]:
            page.keyboard.press(key)

        assert page.evaluate(FIND_FLAWS) == [], f"{width} px, {scheme}"


def test_the_cure_is_offered_only_after_the_problem(page, course):
    visit(page, f"{course}#4/1/en")

    page.keyboard.press("ArrowRight")
    expect(page.locator(".verdict")).to_contain_text("Nothing is lost")
    expect(page.locator(".timer:not(:empty)")).to_have_count(2)
    expect(page.locator(".continue")).to_be_hidden()

    for _ in range(12):
        page.keyboard.press("ArrowRight")
    expect(page.locator(".verdict")).to_contain_text("No follower is in the ISR")
    expect(page.locator(".continue")).to_contain_text("two copies")


def test_the_picture_of_the_first_chapter_assumes_nothing(page, course):
    visit(page, course)
    page.keyboard.press("ArrowRight")

    shown = page.locator(".chapter").inner_text().lower()
    terms = ["partition", "offset", "leader", "follower", "sync", "acks", "producer", "epoch"]
    assert [term for term in terms if term in shown] == []


def test_an_address_names_the_moment_and_the_language(page, course):
    visit(page, f"{course}#4/1/en/71")
    page.locator(".opening .language").click()
    verdict = page.locator(".verdict").text_content()

    visit(page, current_address(page))
    assert "却丢了" in verdict
    expect(page.locator(".verdict")).to_have_text(verdict)


@pytest.mark.parametrize("chapter", [1, 4, 6])
def test_a_reload_keeps_a_finished_chapter(page, course, chapter):
    visit(page, f"{course}#{chapter}/2")
    for _ in try_every_position(page):
        pass
    page.keyboard.press("Home")

    page.reload()
    expect(page.locator(".continue")).to_be_visible()


@pytest.mark.parametrize("fragment, chapter", [("#4%", "4"), ("#4/9/%", "4"), ("#%/%", "1")])
def test_a_damaged_address_opens_a_chapter(page, course, fragment, chapter):
    visit(page, course + fragment)

    expect(page.locator(".chapters [aria-current=true]")).to_have_text(chapter)
    expect(page.locator(".narration .say")).not_to_be_empty()


def test_a_lesson_leads_back_to_the_list_and_the_last_chapter(page, course):
    visit(page, course, **SMALL_PHONE)
    page.locator(".chapters button").nth(4).click()
    page.locator(".lessons a").first.click()

    page.locator(".home").click()
    expect(page.locator(".chapters [aria-current=true]")).to_have_text("5")
    expect(page.locator("#more")).to_be_in_viewport()


def test_a_chapter_has_an_address_like_any_lesson(page, lessons):
    visit(page, lessons["07-sent-twice"])

    expect(page.locator(".narration h2")).to_have_text("A ✓ gets lost")


@pytest.mark.parametrize("motion", [True, False])
def test_only_the_handle_moves_and_only_if_motion_is_wanted(page, course, motion):
    visit(page, course, motion=motion)

    assert page.evaluate("document.getAnimations().length") == int(motion)


def test_the_page_is_small(course):
    with urlopen(course) as file:
        assert len(file.read()) < 500_000


def test_a_teacher_can_change_a_chapter(page, tmp_path):
    text = faultline("learn", "1", "--print").replace('step = "2s"', 'step = "1s"')
    (tmp_path / "mine.toml").write_text(text)
    faultline("learn", "mine.toml", "--out", "mine.html", cwd=tmp_path)

    visit(page, (tmp_path / "mine.html").as_uri())
    expect(page.locator(".bars i")).to_have_count(99)
