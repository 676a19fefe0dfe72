"""Clicks and edits in the playground change the scenario, and the page shows the new run."""

import re
from itertools import combinations

import pytest
from playwright.sync_api import expect

from views import SMALL_PHONE, box, current_address, visit

ONLY_AN_OUTAGE = re.compile(r"^Write outage of \d+\.\d s, nothing lost$")


def partition(seconds, first, second):
    groups = f'[["broker({first})"], ["broker({second})"]]'
    return f'\n[[fault]]\nat = "{seconds}s"\ndo = "partition"\ngroups = {groups}\n'


def power_loss(seconds, broker):
    return f'\n[[fault]]\nat = "{seconds}s"\ndo = "power-loss"\ntarget = "broker({broker})"\n'


CUT_OFF_BROKER_3 = partition(2.001, 1, 3) + partition(2.001, 2, 3)


def test_a_click_cuts_the_power_and_another_restores_it(page, playground):
    playground.open(seconds=2)
    before = playground.scenario()
    broker = playground.broker(1)
    expect(broker).to_contain_text("leader", use_inner_text=True)

    broker.click()
    playground.act("Cut the power")
    expect(broker).to_contain_text("no power", use_inner_text=True)
    assert playground.scenario().startswith(before), "the scenario only grows"
    assert playground.scenario().endswith('do = "power-loss"\ntarget = "broker(1)"\n')

    for _ in range(3):
        page.keyboard.press("Shift+ArrowRight")
    playground.act("Switch it on again")
    expect(broker).not_to_contain_text("no power", use_inner_text=True)
    assert "for = " in playground.scenario()

    undo = page.locator("[name=undo]")
    undo.click()
    expect(playground.editor).not_to_have_value(re.compile("for = "))

    undo.click()
    expect(playground.editor).to_have_value(before)
    expect(undo).to_be_disabled()


def test_a_connection_is_cut_and_the_fault_removed(page, playground):
    playground.open(seconds=1)
    cut_wires = page.locator(".wire.is-cut")

    playground.connection(1, 2).click()
    playground.act("Cut it")
    expect(cut_wires.first).to_be_attached()
    description = playground.faults.inner_text().split("\n")[1]
    assert description.startswith("A network partition between")

    playground.faults.get_by_text("✕").click()
    expect(cut_wires).to_have_count(0)


def test_a_setting_changes_what_the_same_faults_do(playground):
    playground.open(seconds=2)
    playground.choose("acks", "all")

    playground.broker(1).click()
    playground.connection(1, 2).click()
    playground.act("Slow it down")
    assert playground.scenario().count("delay") == 1

    playground.go(2)
    playground.connection(1, 3).click()
    playground.act("Slow it down")
    assert playground.scenario().count("delay") == 2

    playground.go(2.6)
    playground.broker(1).click()
    playground.act("Cut the power")
    expect(playground.broker(1)).to_contain_text("no power", use_inner_text=True)
    expect(playground.headline).to_have_text(ONLY_AN_OUTAGE)
    expect(playground.headline).to_have_class("headline loss")

    playground.choose("acks", "1")
    expect(playground.headline).to_have_text(re.compile(r"\d records? lost"))
    assert playground.cells(".lost").count() > 0


@pytest.mark.parametrize("motion", [False, True], ids=["still", "moving"])
def test_the_hint_loses_records_in_two_clicks_and_a_third_saves_them(page, playground, motion):
    def follow_hint():
        page.locator(".suggested").click()
        playground.wait_for_run()
        playground.wait_until_paused()

    playground.open(motion=motion)

    follow_hint()
    copied = playground.records("Broker 2") + playground.records("Broker 3")
    at_risk = [name for name in playground.records("Producer", ".ok") if name not in copied]
    assert at_risk

    follow_hint()
    assert playground.seconds() < 15
    expect(playground.broker(1)).to_contain_text("no power", use_inner_text=True)
    assert playground.records("Producer", ".lost") == at_risk
    # Broker 1 has also lost the records of its page cache that the others have.
    gone = playground.records("Broker 1", ".ghost")
    assert [name for name in gone if name not in copied] == at_risk
    expect(playground.headline).to_have_text(f"{len(at_risk)} records lost")
    expect(playground.hint).to_contain_text(f"✓: records {at_risk[0]}–{at_risk[-1]}. Only Broker 1")
    expect(playground.hint).not_to_contain_text("Lost later")

    follow_hint()
    expect(playground.headline).to_contain_text("nothing lost", ignore_case=True)
    expect(playground.hint).to_contain_text("nothing is lost")
    assert playground.records("Producer", ".lost") == []
    assert playground.scenario().count("[[fault]]") == 2

    playground.hint.get_by_text("Try the five challenges").click()
    expect(page.locator(".challenge")).to_be_visible()


def test_the_hint_tells_records_without_a_copy_from_truncated_ones(page, playground):
    playground.open()
    playground.act("Slow its followers")
    playground.next_button.click()
    copied = playground.records("Broker 2")
    alone = [name for name in playground.records("Broker 1") if name not in copied]

    playground.act("Cut the power")
    expect(playground.hint).to_contain_text(f"✓: records {alone[0]}–{alone[-1]}. Only Broker 1")
    expect(playground.hint).to_contain_text(f"Lost later: records {copied[0]}–{copied[-1]}.")
    expect(playground.headline).to_contain_text(f"{len(alone + copied)} records lost")


def test_the_hint_says_why_a_power_loss_alone_loses_nothing(playground):
    playground.open()
    playground.act("Cut the power")

    expect(playground.headline).to_contain_text("nothing lost", ignore_case=True)
    expect(playground.hint).to_contain_text("a follower had copied every acknowledged record")


def test_a_phone_shows_the_hint_with_its_records(page, playground):
    playground.open(folded=True, **SMALL_PHONE)
    playground.act("Slow its followers")
    playground.act("Cut the power")

    lost = playground.cells(".lost").all()
    assert lost
    for part in [playground.hint, *lost, page.locator(".board .row", has_text="Broker 2")]:
        assert 0 <= box(part).top < box(part).bottom <= box(page.locator(".deck")).top


@pytest.mark.parametrize(
    ("records", "rate", "seconds", "rest"),
    [
        (20, 20, 0.8, ""),
        (100, 20, 2.3, " and some earlier records"),
        (100, 4, 7, " and some later records"),
        (100, 20, 4, " and some earlier and later records"),
    ],
)
def test_a_caption_does_not_end_a_loss_at_the_edge(playground, records, rate, seconds, rest):
    """The picture has the 20 offsets around the log's end at 2 s. The leader has flushed none."""
    scenario = f"""# A power loss empties the leader's log.
        topic = [{{ name = "orders", replication-factor = 3 }}]
        workload = [{{ kind = "produce", topic = "orders", records = {records}, rate = {rate} }}]
    """
    playground.open(seconds=2)
    playground.write(scenario + power_loss(seconds, 1))
    playground.go(seconds)

    expect(playground.text).to_contain_text(re.compile(rf"not have records \d+–\d+{rest} any more"))


def test_a_new_group_reads_every_record(page, playground):
    playground.open(seconds=5)
    page.locator("[name=consume]").click()
    playground.wait_for_run()

    assert 'group = "readers"' in playground.scenario()
    expect(playground.headline).to_have_text("Nothing lost")


def test_the_playground_speaks_chinese(page, playground):
    playground.open(seconds=2)
    playground.language_button.click()
    playground.act("断电")

    visit(page, current_address(page))
    expect(playground.broker(1)).to_contain_text("断电", use_inner_text=True)

    shown = " ".join(page.locator(".top, .map, .act, .title, .buttons, .deck").all_inner_texts())
    terms = {"Kafka", "Broker", "Leader", "Follower", "Controller", "Topic", "epoch"}
    names = {"playground", "toml", "orders"}
    assert set(re.findall("[A-Za-z]+", shown)) <= terms | names


def test_a_machine_is_selected_by_keyboard(page, playground):
    playground.open(seconds=2)

    playground.broker(1).focus()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(playground.selection).to_have_text(re.compile("^Broker 2"))


def test_a_network_partition_is_no_partition_of_a_topic(playground):
    playground.open(seconds=2)
    playground.write(playground.scenario() + partition(2, 1, 2))
    playground.go(2)

    term = playground.text.locator(".term", has_text=re.compile("partition$"))
    expect(term).to_have_count(1)
    expect(term).to_have_attribute("data-term", "Network partition")


def test_every_moment_of_a_run_is_told(playground):
    playground.open()
    with_acks_all = playground.scenario().replace('"1"', '"all"')
    playground.write(with_acks_all + CUT_OFF_BROKER_3 + power_loss(6.674, 1))

    texts = playground.slider.evaluate("""slider => {
        // Chromium complains of a page that changes its address hundreds of times in a second.
        history.replaceState = () => {};

        const texts = [];
        for (let frame = 0; frame <= slider.max; frame++) {
            slider.value = frame;
            slider.dispatchEvent(new Event('input'));
            texts.push(document.querySelector('.say .text').textContent);
        }
        return texts;
    }""")

    assert len(texts) > 100
    for text in texts:
        assert " " in text
        assert text.endswith((".", ")"))
    assert any("Broker 2 became the leader, in epoch 1: it was in sync" in text for text in texts)

    expect(playground.headline).to_have_text(ONLY_AN_OUTAGE)
    expect(playground.cells(".lost")).to_have_count(0)
    assert playground.cells('[data-value="20"]').count() >= 4, "the producer and three brokers"


def test_the_playground_fits_a_small_laptop(page, playground):
    playground.open(width=1280, height=800)
    faults = CUT_OFF_BROKER_3 + power_loss(6.674, 1) + power_loss(8.376, 2)
    playground.write(playground.scenario() + faults)
    playground.go(6)

    whole_map = box(page.locator(".map"))
    nodes = page.locator(".map .node").all()
    machines = {node.get_attribute("data-machine"): box(node) for node in nodes}
    assert len(machines) == len(nodes)
    for name, machine in machines.items():
        assert whole_map.left <= machine.left <= machine.right <= whole_map.right, name
    for first, second in combinations(machines, 2):
        assert not overlap(machines[first], machines[second]), f"{first} covers {second}"

    playground.go_to_end()
    expect(page.locator(".board .sends .c")).to_have_count(24)
    assert page.locator(".board").evaluate("board => board.scrollWidth <= board.clientWidth")


def overlap(a, b):
    return a.left < b.right and b.left < a.right and a.top < b.bottom and b.top < a.bottom


def test_mistakes_are_shown_while_one_writes(page, playground):
    playground.open()

    playground.editor.fill(playground.scenario().replace("rate = 3", "rat = 3"))
    expect(playground.mistakes).to_contain_text("did you mean `rate`?")

    playground.editor.fill(playground.scenario().replace("rat = 3", "rate = 6"))
    expect(page.locator("[name=rate]")).to_have_value("6")
    playground.expect_no_mistakes()


def test_a_long_run_can_be_stopped(page, playground):
    playground.open(seconds=2)
    before = playground.when.text_content()
    short = playground.scenario().replace("rate = 3", "rate = 1000")

    with playground.frozen():
        playground.editor.fill(short.replace("records = 24", "records = 50000"))
        page.locator("[name=stop]").click()
        expect(playground.mistakes).to_contain_text("You stopped this run")
        expect(playground.when).to_have_text(before)

    playground.broker(2).click()
    playground.editor.fill(short)
    playground.act("Kill the process")
    expect(playground.faults).to_contain_text("Crash", use_inner_text=True)
    playground.expect_no_mistakes()


def test_the_playground_opens_with_its_main_actions(page, playground):
    playground.open(folded=True)
    shown = page.locator(".act button").filter(visible=True)

    expect(shown).to_have_text(["Slow its followers", "Kill the process", "Cut the power"])
    expect(page.locator(".settings select").filter(visible=True)).to_have_count(2)
    expect(playground.editor).to_be_hidden()

    page.get_by_text("More faults").click()
    playground.act("Pause it")
    expect(playground.faults).to_have_count(1)
