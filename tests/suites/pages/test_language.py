"""The reader's language survives every link, a reload and the back button, on all pages."""

import pytest
from playwright.sync_api import expect

from program import ROOT, faultline
from views import current_address, visit

REFUSE_STORAGE = """Object.defineProperty(window, 'localStorage', {
    get() { throw new DOMException('refused', 'SecurityError'); },
});"""


@pytest.fixture(params=["storage", "no-storage"])
def any_browser(page, request):
    """Some browsers give each local file its own storage, which is as good as none."""
    if request.param == "no-storage":
        page.add_init_script(REFUSE_STORAGE)


def expect_language(page, code):
    expect(page.locator("html")).to_have_attribute("lang", code)


def follow(page, link):
    with page.expect_navigation():
        page.locator(link).first.click()


@pytest.mark.parametrize("name", ["course", "lesson", "loss_report", "playground_address"])
def test_the_language_survives_a_reload_and_a_copied_address(page, player, request, name):
    page.add_init_script(REFUSE_STORAGE)
    visit(page, request.getfixturevalue(name))

    for code in ["zh", "en"]:
        player.language_button.first.click()
        page.reload()
        expect_language(page, code)

        visit(page, current_address(page))
        expect_language(page, code)


@pytest.mark.parametrize("name", ["09-committed", "07-sent-twice", "index"])
def test_a_plain_address_opens_in_the_last_language(page, player, lessons, name):
    visit(page, lessons["10-who-may-lead"])
    player.language_button.click()

    visit(page, lessons[name])
    expect(page.locator("#about")).to_contain_text("来源", use_inner_text=True)


@pytest.mark.parametrize("suffix", ["?lang=zh", "#//zh"])
def test_a_chinese_link_leads_through_the_course(page, lessons, any_browser, suffix):
    visit(page, lessons["09-committed"] + suffix)

    for link in [".following", ".home", ".lessons a", ".preceding"]:
        follow(page, link)
        expect_language(page, "zh")
    expect(page.locator(".chapters [aria-current=true]")).to_have_text("8")


def test_back_keeps_the_language_that_was_chosen_later(page, player, lesson):
    visit(page, lesson + "?lang=en")
    follow(page, ".following")
    player.language_button.click()

    page.go_back()
    expect(page.locator(".number")).to_contain_text("第 9 课，共 26 课", use_inner_text=True)
    page.reload()
    expect(player.text).to_contain_text("分区")


def test_a_link_within_a_report_keeps_the_language(page, player, loss_report, any_browser):
    visit(page, loss_report)
    page.locator(".masthead a[href='#details']").click()
    player.language_button.first.click()
    page.locator(".masthead a[href='#incident']").click()
    page.reload()
    expect_language(page, "zh")

    page.go_back()
    page.wait_for_url("**lang=zh#*")
    page.reload()
    expect_language(page, "zh")


@pytest.mark.parametrize("link", ["#start li:nth-child(2) a", "#kafka li a"])
def test_an_english_index_passes_the_language_on(page, player, loss_report, any_browser, link):
    visit(page, loss_report)
    player.language_button.first.click()

    follow(page, ".home")
    expect_language(page, "en")
    follow(page, link)
    expect_language(page, "zh")


def test_a_link_in_one_language_beats_the_last_choice(page, player, lessons):
    visit(page, lessons["09-committed"])
    player.language_button.click()

    visit(page, lessons["10-who-may-lead"] + "?lang=en")
    expect_language(page, "en")


def test_a_translated_report_passes_its_language_on(page, any_browser):
    visit(page, (ROOT / "reports/durability/report.zh.html").as_uri())
    watch = "td a.nearby:visible"
    follow(page, watch)
    expect_language(page, "zh")

    page.go_back()
    follow(page, "a[hreflang=en]")
    follow(page, watch)
    expect_language(page, "en")


def test_the_commands_open_their_pages_in_their_language(page, play, tmp_path):
    playground = play("--lang", "zh")
    playground.open()
    expect(playground.hint).to_contain_text("试试弄丢一条消息")

    # Another playground gets the language from the link.
    play(current_address(page)).open()
    expect_language(page, "zh")

    faultline("learn", "9", "--lang", "zh", "--out", "lesson.html", cwd=tmp_path)
    visit(page, (tmp_path / "lesson.html").as_uri())
    expect_language(page, "zh")


@pytest.mark.parametrize("asked, other", [("en", "zh"), ("zh", "en")])
def test_the_option_beats_the_last_choice_but_no_later_one(
    page, player, lesson, tmp_path, asked, other
):
    faultline("learn", "9", "--lang", asked, "--out", "lesson.html", cwd=tmp_path)
    visit(page, f"{lesson}?lang={other}")

    visit(page, (tmp_path / "lesson.html").as_uri())
    expect_language(page, asked)

    player.language_button.click()
    page.reload()
    expect_language(page, other)


@pytest.mark.parametrize("options, code", [([], "zh"), (["--lang", "en"], "en")])
def test_a_playground_forgets_the_last_choice_only_for_the_option(page, play, options, code):
    playground = play(*options)
    playground.open()
    playground.language_button.click()

    playground.open()
    expect_language(page, code)


def test_undo_in_the_playground_keeps_the_language(page, playground):
    playground.open(seconds=2)
    playground.act("Cut the power")
    playground.language_button.click()

    page.locator("[name=undo]").click()
    expect(playground.faults).to_have_count(0)
    assert "?lang=zh#" in current_address(page)
    expect(playground.hint).to_contain_text("试试弄丢一条消息")
