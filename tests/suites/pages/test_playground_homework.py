"""Homework in the playground saves what is on the screen, and marks as `faultline mark` does."""

import csv
import subprocess

import pytest
from playwright.sync_api import expect

from program import PROGRAM
from views import Playground, current_address, visit

NAME = "1a-keep-orders"
SOLUTION = {"acks": "all", "replication-factor": "3"}


@pytest.fixture
def homework(page, play, wasm_module, request):
    if wasm_module:
        return Playground(page, request.getfixturevalue("site") + f"{NAME}.html")
    return play(NAME)


def expect_mark(page, result):
    expect(page.locator("body:not(.busy) .homework")).to_have_attribute("data-result", result)


def choose(page, choices):
    for name, value in choices.items():
        page.locator(f"[data-choice={name}]").select_option(value)


def hand_in(page):
    """Saves the answer, and returns the row that `faultline mark` prints for it."""
    with page.expect_download() as download:
        page.locator("[name=hand-in]").click()

    command = [PROGRAM, "mark", NAME, download.value.path()]
    marks = subprocess.run(command, capture_output=True, text=True).stdout
    [row] = csv.DictReader(marks.splitlines())
    return {name: row[name] for name in ["result", *SOLUTION]}


def test_homework_is_marked_in_the_playground(page, homework):
    homework.open()
    expect_mark(page, "fail")

    choose(page, {"acks": "all"})
    expect_mark(page, "fail")

    choose(page, {"replication-factor": "3"})
    expect_mark(page, "pass")

    homework.faults.first.get_by_text("✕").click()
    expect_mark(page, "rejected")

    # A link must not turn the changed scenario into the task.
    visit(page, current_address(page))
    expect_mark(page, "rejected")

    page.locator("[name=restart]").click()
    expect_mark(page, "fail")


def test_orders_are_lost_and_then_saved(page, homework):
    homework.open()
    expect(homework.headline).to_contain_text("12 records lost")

    choose(page, SOLUTION)
    expect_mark(page, "pass")
    expect(homework.headline).to_contain_text("nothing lost", ignore_case=True)
    assert hand_in(page) == {"result": "pass", **SOLUTION}


def test_an_answer_is_saved_while_its_mark_is_pending(page, homework):
    homework.open()
    expect_mark(page, "fail")

    with homework.frozen():
        choose(page, SOLUTION)
        assert hand_in(page) == {"result": "pass", **SOLUTION}
        expect(page.locator(".homework")).to_have_attribute("data-result", "")


@pytest.mark.stopped_server
def test_an_answer_is_saved_when_the_server_is_gone(page, play):
    homework = play(NAME)
    homework.open()
    expect_mark(page, "fail")
    homework.stop_server()

    choose(page, SOLUTION)
    expect(page.locator(".homework")).to_contain_text("could not be marked")
    assert hand_in(page) == {"result": "pass", **SOLUTION}

    page.locator("[name=undo]").click()
    expect(page.locator("[data-choice=replication-factor]")).to_have_value("1")
    assert hand_in(page) == {"result": "fail", "acks": "all", "replication-factor": "1"}


def test_a_choice_keeps_what_was_typed(page, homework):
    homework.open()
    homework.editor.fill(homework.scenario().replace('acks = "0"', "acks = 1 # 为什么?"))
    expect(page.locator("[data-choice=acks]")).to_have_value("1")

    choose(page, SOLUTION)
    expect_mark(page, "pass")
    assert 'acks = "all" # 为什么?' in homework.scenario()


@pytest.mark.parametrize(
    "options, result",
    [
        (["--seed", "3"], "pass"),
        (["--set", "acks=1"], "pass"),
        (["--set", "min.insync.replicas=1", "--seed", "3"], "rejected"),
    ],
)
def test_the_page_and_the_command_agree_after_an_option(page, play, options, result):
    play(NAME, *options).open()
    choose(page, SOLUTION)

    expect_mark(page, result)
    assert hand_in(page)["result"] == result


def test_a_link_brings_its_task_to_another_playground(page, play, playground, homework):
    homework.open()
    choose(page, SOLUTION)
    expect_mark(page, "pass")
    solved = current_address(page)
    homework.faults.first.get_by_text("✕").click()
    expect_mark(page, "rejected")
    changed = current_address(page)

    visit(page, f"{playground.address}#{changed.split('#')[1]}")
    expect_mark(page, "rejected")

    play(solved).open()
    expect(page.locator(".homework .task")).to_be_visible()
    expect(page.locator(".homework")).to_contain_text("Keep all 12 orders")
    expect_mark(page, "pass")

    page.locator("[name=restart]").click()
    expect(page.locator("[data-choice=acks]")).to_have_value("0")
