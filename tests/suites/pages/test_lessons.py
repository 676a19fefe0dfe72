"""What all lessons have: steps, questions, terms, two languages and a place in the course."""

import re

import pytest
from playwright.sync_api import expect

from program import LESSONS
from views import PHONE, SMALL_PHONE, box, current_address, visit

PICTURE = ".map .node, .groups .partition, .tables table"


@pytest.mark.parametrize("name", LESSONS)
def test_every_lesson_can_be_walked_through(page, player, lessons, name):
    visit(page, lessons[name])

    for tab in player.tabs.all():
        # A lesson with a single run hides its tab.
        if player.tabs.count() > 1:
            tab.click()
        player.slider.fill("0")
        texts = [player.text.text_content() for _ in player.walk(player.next_button.click)]

        assert len(texts) >= 4
        assert len(texts) == page.locator(".track i").count(), "two steps share a moment"
        assert len(texts) == len(set(texts)), "two steps have the same text"


@pytest.mark.parametrize("name", LESSONS)
def test_a_lesson_names_records_by_letters_and_shows_no_term_early(page, player, lessons, name):
    visit(page, lessons[name])
    records = page.locator(".row:not(.ruler, .reader, .detail) .c:not(.ghost)")

    taught = ""
    for _ in player.each_step():
        text = player.text.text_content()
        taught += text

        labels = records.evaluate_all("cells => cells.map(cell => cell.firstChild.data).join()")
        assert not re.search(r"\d(?!:)", labels), text

        shown = ",".join(page.locator(".map, .board").all_text_contents())
        for term in ["epoch", "high watermark", "ISR|in.?sync"]:
            if re.search(term, shown):
                assert re.search(term, taught, re.IGNORECASE), text

    assert labels, "the last step shows records"


def test_a_lesson_asks_and_answers(page, player, lessons):
    visit(page, lessons["09-committed"])
    player.step_to_question()
    answers = player.question.locator("button")
    feedback = player.question.locator("[role=status]")

    answers.nth(0).click()
    expect(feedback).to_contain_text("Not quite")

    answers.nth(1).click()
    expect(feedback).to_contain_text("Correct")


def test_a_record_does_not_tell_the_answer(page, player, lessons):
    visit(page, lessons["21-page-cache"])
    player.question.locator("button").first.click()
    for _ in range(4):
        player.next_button.click()

    page.locator(".sends .c").nth(8).click()
    expect(player.life).to_contain_text("acknowledged", use_inner_text=True)
    expect(player.life).not_to_contain_text("power", use_inner_text=True)

    player.question.locator("button").nth(1).click()
    expect(player.life).to_contain_text("lost with power", use_inner_text=True)
    expect(player.life).to_contain_text("last copy", use_inner_text=True)


def test_a_lesson_keeps_its_step_under_another_setting(page, player, lessons):
    visit(page, lessons["10-who-may-lead"])
    for _ in range(4):
        player.next_button.click()
    step = player.when.text_content().split("·")[1]

    player.tabs.nth(1).click()
    assert player.when.text_content().split("·")[1] == step


def test_a_lesson_ends_with_the_way_to_the_other_setting(page, player, lessons):
    visit(page, lessons["10-who-may-lead"])
    first_top = box(player.next_button).top

    for _ in player.walk(player.next_button.click):
        top = box(player.next_button).top + page.evaluate("scrollY")
        assert top == first_top, "the button stays under the mouse"
    expect(player.legend).not_to_contain_text("no broker has it")

    player.question.locator(".other").first.click()
    expect(player.selected_tab).to_have_text("unclean.leader.election.enable=true")
    expect(player.when).to_contain_text("step 1")

    player.go_to_end()
    expect(player.legend).to_contain_text("no broker has it")


def test_a_lesson_speaks_chinese(page, player, lessons):
    visit(page, lessons["10-who-may-lead"])

    player.language_button.click()
    expect(page.locator("html")).to_have_attribute("lang", "zh")
    expect(player.text).to_contain_text("消息")
    expect(page.locator("h1")).to_contain_text("选", use_inner_text=True)
    expect(page).to_have_title(re.compile("选"))

    visit(page, current_address(page))
    expect(player.text, "the language is part of the address").to_contain_text("消息")


def test_terms_are_explained(page, lessons):
    visit(page, lessons["10-who-may-lead"])

    page.locator(".term").first.click()
    assert len(page.locator(".tip").text_content()) > 40

    page.keyboard.press("Escape")
    expect(page.locator(".tip")).to_have_count(0)


def test_nine_of_ten_steps_fit_a_phone_with_their_picture(page, player, lessons):
    hidden = []
    steps = 0
    for name in LESSONS:
        visit(page, lessons[name], **SMALL_PHONE)
        for _ in player.each_step():
            steps += 1
            rows = [box(row) for row in page.locator(PICTURE).filter(visible=True).all()]
            text = box(page.locator(".deck"))
            assert text.bottom <= SMALL_PHONE["height"] + 1, name
            if any(row.top < -1 or row.bottom > text.top + 1 for row in rows):
                hidden.append(f"{name}: {player.when.text_content()}")

    assert len(hidden) <= steps / 10, hidden


def test_the_picture_stays_on_a_phone_during_and_after_a_question(page, player, lessons):
    visit(page, lessons["15-rebalance"], width=390)

    questions = 0
    for _ in player.walk():
        questions += page.locator(".asked > *").count()
        picture = box(page.locator(".groups"))
        assert -1 < picture.top < picture.bottom <= page.viewport_size["height"]

    assert questions > 0


def test_a_linked_question_is_in_view_on_a_phone(page, player, lessons):
    visit(page, lessons["10-who-may-lead"])
    player.step_to_question()

    visit(page, current_address(page), **PHONE)
    assert box(player.question).bottom <= box(page.locator(".controls")).top


def test_each_command_of_an_exercise_comes_with_the_installation(page, lessons):
    for name in LESSONS:
        visit(page, lessons[name])
        page.locator(".exercise .install summary").click()
        expect(page.locator(".install pre")).to_be_visible()

    visit(page, lessons["index"])
    homework = page.locator(".homework", has_text="faultline play")
    assert 0 < homework.count() == homework.locator(".install").count()


def test_the_course_lists_every_lesson(page, course):
    visit(page, course)

    expect(page.locator(".lessons li")).to_have_count(len(LESSONS))


def test_lessons_lead_to_each_other_in_the_language_that_was_chosen(page, player, lessons):
    visit(page, lessons["10-who-may-lead"])
    player.language_button.click()

    for link, name in [(".following", "11-epochs"), (".preceding", "10-who-may-lead")]:
        page.locator(link).click()
        page.wait_for_url(lambda url: url.startswith(lessons[name]))
        expect(page.locator("html")).to_have_attribute("lang", "zh")


def test_the_last_lesson_leads_back_to_the_course(page, lessons, course):
    visit(page, lessons[LESSONS[-1]])
    expect(page.locator(".following")).to_have_count(0)

    page.locator(".home").click()
    page.wait_for_url(lambda url: url.startswith(course))


def test_the_course_remembers_where_the_student_was(page, player, lessons, course):
    is_stored = "text => localStorage.getItem('faultline-course')?.includes(text)"
    visit(page, lessons["09-committed"])
    player.step(times=9)
    page.wait_for_function(is_stored, arg="true")

    visit(page, lessons["10-who-may-lead"])
    player.step()
    page.wait_for_function(is_stored, arg="enable=false/2")

    visit(page, course)
    progress = page.locator(".lessons a").evaluate_all("links => links.map(a => a.className)")
    assert progress[:3] == ["done", "begun", ""]
    begun = page.locator(".lessons a.begun")
    expect(begun).to_have_attribute("href", re.compile("enable=false/2$"))

    visit(page, lessons["10-who-may-lead"])
    page.locator(".resume").click()
    expect(player.when).to_contain_text("step 2")
