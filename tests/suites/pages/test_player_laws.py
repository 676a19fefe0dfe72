"""At every position, the player says and draws only what the run's JSON and trace have."""

import json
import random
import re
import tomllib
from collections import defaultdict

import pytest
from playwright.sync_api import expect

from program import LESSONS, ROOT, faultline
from views import visit

SCENARIOS = 30

# The label of each metric's row in the chart.
CHART_ROWS = {
    "lost": "Lost",
    "skipped": "Skipped",
    "duplicated": "Written twice",
    "reprocessed": "Processed twice",
}

# Moves the slider through every position of the open run, and notes what a reader sees there.
READ_POSITIONS = """player => {
    const all = (selector, parent = player) => [...parent.querySelectorAll(selector)];
    const values = cells => cells.map(cell => Number(cell.dataset.value));
    const slider = player.querySelector('.track input');

    return player.moment.run.times.map((at, frame) => {
        slider.value = frame;
        slider.dispatchEvent(new Event('input'));
        const { run } = player.moment;
        return {
            at,
            when: player.querySelector('.when').textContent,
            text: player.querySelector('.say .text').textContent,
            is_written: run.stops.some(stop => stop.frame === frame && stop.say),
            producers: all('.row.sends').map(row => [
                row.closest('.node')?.dataset.machine ?? row.querySelector('.who b').textContent,
                values(all('.c', row)),
            ]),
            bars: all('.board .bar')
                .filter(bar => !bar.textContent.includes('◂'))
                .map(bar => run.from + Number(bar.style.getPropertyValue('--at'))),
            groups: all('.partition').map(row => [
                row.querySelector('.owners span').textContent,
                all('.numbers span', row).map(number => number.textContent),
            ]),
            lost: values(all('.sends .c.lost')),
            skipped: values(all('.reader .c.skipped')),
        };
    });
}"""


class Trace:
    """The facts of a saved trace, with times in microseconds since the workloads began."""

    def __init__(self, path):
        events = [json.loads(line) for line in path.read_text().splitlines()]
        start = next(event["ns"] for event in events if event["what"] == {"phase": "workload"})

        self.appends = defaultdict(list)
        self.sends = {}
        self.outcomes = set()
        self.commits = set()
        self.high_watermarks = set()
        for event in events:
            at = max(0, event["ns"] - start) // 1000
            # A client keeps the end of its name when it moves to another cluster.
            machine = event["machine"].rpartition("/")[2]
            if isinstance(event["what"], dict):
                self.note(at, machine, event["what"])

    def note(self, at, machine, what):
        match what:
            case {"sent": {"value": value}} | {"mirror": {"sent": {"value": value}}}:
                self.sends.setdefault((machine, value), at)
            case {"acked": {"value": value}} | {"failed": {"value": value}}:
                self.outcomes.add((at, machine, value))
            case {"committed": {"offset": offset}}:
                self.commits.add((at, machine, offset))
            case {"observed": {"log": [partition, {"appended": {"batches": [*_, last]}}]}}:
                self.appends[partition].append((at, last[1] + 1))
            case {"observed": {"replica": [_, {"high-watermark": {"offset": offset}}]}}:
                self.high_watermarks.add((at, machine, offset))
            case {"observed": {"log": [_, {"loaded": {"high_watermark": offset}}]}}:
                self.high_watermarks.add((at, machine, offset))

    def log_end(self, partitions, at):
        """The highest end that a log has had so far. A commit can outlive a truncation."""
        ends = [end for name in partitions for since, end in self.appends[name] if since <= at]
        return max(ends, default=0)


def generated_scenario(seed):
    """Every second one has more records than the player can show."""
    dice = random.Random(seed)
    records = dice.choice([40, 90]) if seed % 2 else dice.choice([6, 10])
    producers = dice.choice([1, 2])
    acks = dice.choice(["0", "1", "all"])
    is_transactional = acks == "all" and dice.random() < 0.6

    text = f"""# The player draws this run as it happened.
        [cluster.config]
        "offsets.topic.num.partitions" = 1
        "transaction.state.log.num.partitions" = 1
        "group.initial.rebalance.delay.ms" = 0
        "broker.session.timeout.ms" = 2000
        "broker.heartbeat.interval.ms" = 500

        [[topic]]
        name = "orders"
        partitions = {dice.choice([1, 1, 2])}
        replication-factor = 3
        config = {{ "flush.messages" = {dice.choice([7, 1000])} }}
    """
    for number in range(producers):
        text += f"""
            [[workload]]
            kind = "produce"
            topic = "orders"
            records = {records}
            rate = {records / 4}
            keys = 6
            acks = "{acks}"
        """
        if is_transactional:
            text += f'transaction = 5\nconfig = {{ "transactional.id" = "shop-{number}" }}\n'

    for number in range(dice.choice([1, 2])):
        text += f"""
            [[workload]]
            kind = "consume"
            topic = "orders"
            group = "billing"
            commit = "{dice.choice(["before", "after"])}"
            processing = "{dice.choice([1, 6000 // records, 9000 // records])}ms"
            config = {{ "auto.offset.reset" = "earliest", "session.timeout.ms" = 6000 }}
        """
        if number == 0 and dice.random() < 0.7:
            text += f'end = "crash"\nend-at = "{dice.randrange(1500, 3500)}ms"\nback-after = "1s"\n'

    fault = dice.choice(["power-loss", "power-loss", "crash", "isolate"])
    at_ms = dice.randrange(1500, 3500)
    return f"""{text}
        [[fault]]
        at = "{at_ms - 700}ms"
        do = "delay"
        from = "follower(orders-0)"
        to = "leader(orders-0)"
        by = "{dice.choice([20, 1000])}ms"
        for = "2s"

        [[fault]]
        at = "{at_ms}ms"
        do = "{fault}"
        target = "leader(orders-0)"
        for = "4s"
    """


def runs_of(scenario, directory):
    """Runs a scenario, and returns the JSON of each variant."""
    options = ["--no-experiments", "--jobs", "1", "--keep", "trace", "--out", directory]
    faultline("run", scenario, *options)
    return json.loads((directory / "report.json").read_text())["runs"]


def check_time(position):
    """A moment has the whole milliseconds of `at_ms`, so it reads the same all over a page."""
    seconds, ms = divmod(position["at"] // 1000, 1000)
    assert position["when"].startswith(f"{seconds}.{ms:03} s"), position["at"]


def check_offsets(position, trace, partitions):
    at = position["at"]
    text = "" if position["is_written"] else position["text"]

    named = [int(offset) for offset in re.findall(r"offset (\d+)", text)]
    assert max(named + position["bars"], default=0) <= trace.log_end(partitions, at), position
    for partition, numbers in position["groups"]:
        named = [int(offset) for offset in re.findall(r"\d+", " ".join(numbers))]
        assert max(named) <= trace.log_end([partition], at), position

    for member, offset in re.findall(r"(consumer-\d+)[^.]* committed offset (\d+)", text):
        assert (at, member, int(offset)) in trace.commits, position
    for broker, offset in re.findall(r"roker (\d+),? (?:reached|learned).*?offset (\d+)", text):
        assert (at, f"broker-{broker}", int(offset)) in trace.high_watermarks, position


def check_senders(position, trace):
    at = position["at"]
    named = re.findall(r"(producer-\d+)[^.]* sent record (\d+)[. ]", position["text"])
    sends = [(name, int(value)) for name, value in named]
    for title, values in position["producers"]:
        name = "producer-1" if title == "Producer" else title.lower().replace(" ", "-")
        sends += [(name, value) for value in values]

    for send in sends:
        assert trace.sends.get(send, at + 1) <= at, (send, position)

    text = "" if position["is_written"] else position["text"]
    outcomes = re.findall(r"([\w-]+)(?: \([^)]*\))? failed to send record (\d+)", text)
    for value, name in re.findall(r"Record (\d+) was acknowledged to ([\w-]+)", text):
        outcomes.append((name, value))
    for name, value in outcomes:
        assert (at, name, int(value)) in trace.outcomes, position


def check_counts(end, run, shows_all):
    """`end` is the last position. A picture of a part of the records has at most the whole harm."""
    metrics = run["metrics"]
    for harm in ["lost", "skipped"]:
        counted = metrics[harm] or 0
        drawn = len(set(end[harm]))
        assert drawn == counted if shows_all else drawn <= counted, (harm, end)

    numbers = [number for _, numbers in end["groups"] for number in numbers]
    for harm in ["skipped", "reprocessed"]:
        marked = " ".join(number for number in numbers if number.startswith(harm))
        ranges = re.findall(r"(\d+)(?:–(\d+))?", marked)
        drawn = sum(int(last or first) - int(first) + 1 for first, last in ranges)
        if numbers and "…" not in marked:
            assert drawn == metrics[harm], (harm, end)


def check_player(player, run, directory):
    """Checks the run that is open."""
    trace = Trace(directory / run["trace"])
    scene = player.root.evaluate("""player => {
        const { partition, partitions, from, to, log_end } = player.moment.run;
        return { partitions: partitions ?? [partition], is_whole: from === 0 && to >= log_end };
    }""")

    positions = player.root.evaluate(READ_POSITIONS)
    for position in positions:
        check_time(position)
        check_offsets(position, trace, scene["partitions"])
        check_senders(position, trace)

    drawn = {value for _, values in positions[-1]["producers"] for value in values}
    shows_all = scene["is_whole"] and len(drawn) == run["metrics"]["sent"]
    assert drawn, "the laws have nothing to check"
    check_counts(positions[-1], run, shows_all)


def check_chart(page, run):
    """Its counts are the metrics, and its longest outage is one at the precision shown."""
    metrics = run["metrics"]
    texts = page.locator("#incident svg:visible text").all_text_contents()
    chart = "|".join(text.strip() for text in texts)

    for harm, label in CHART_ROWS.items():
        counts = re.findall(rf"\|{label}\|(\d+) records?", chart)
        assert [int(count) for count in counts] == ([metrics[harm]] if metrics[harm] else []), chart

    outages = re.findall(r"\|Write outage\|(?:topic orders\|)?(\d+\.\d) s \(", chart)
    if (metrics["write-outage"] or 0) >= 1000:
        assert abs(float(outages[0]) * 1000 - metrics["write-outage"]) <= 50, chart


def check_totals(page, run, partitions):
    """A sentence about a partition's loss has all of it, unless it says "in this way"."""
    text = page.locator("body").text_content()
    totals = re.findall(r"Lost in orders-\d+: [^.]*?(\d+) records?", text)
    totals += re.findall(r"In all, (\d+) records of orders-\d+ are lost", text)
    counts = {int(total) for total in totals}

    lost = run["metrics"]["lost"]
    headline = re.findall(r"(\d+) of \d+ \w+ records? \w+ lost", page.locator("h1").inner_text())
    assert headline == ([str(lost)] if lost else [])

    # The explanation of a single record needs no total.
    assert bool(counts) == (lost > 1), counts
    assert all(count == lost if partitions == 1 else count <= lost for count in counts), counts


@pytest.mark.parametrize("name", LESSONS)
def test_a_lesson_draws_its_runs(page, player, lessons, name, tmp_path):
    runs = runs_of(ROOT / f"scenarios/lessons/{name}.toml", tmp_path)
    visit(page, lessons[name])

    for tab, run in enumerate(runs):
        player.tabs.nth(tab).dispatch_event("click")
        check_player(player, run, tmp_path)


@pytest.mark.parametrize("seed", range(SCENARIOS))
def test_a_report_draws_its_run(page, player, seed, tmp_path):
    scenario = tmp_path / "generated.toml"
    scenario.write_text(generated_scenario(seed))
    [run] = runs_of(scenario, tmp_path / "report")
    visit(page, (tmp_path / "report/report.html").as_uri())

    check_player(player, run, tmp_path / "report")
    check_chart(page, run)
    check_totals(page, run, tomllib.loads(scenario.read_text())["topic"][0]["partitions"])


def test_a_caption_introduces_each_client_once(page, player, loss_report):
    visit(page, loss_report)
    texts = [position["text"] for position in player.root.evaluate(READ_POSITIONS)]

    for client, affiliation in [("producer-1", "topic orders"), ("consumer-1", "group billing")]:
        counts = {text.count(f"{client} ({affiliation})") for text in texts if client in text}
        assert counts == {1}, client


def test_an_explanation_of_a_part_of_a_loss_names_the_whole(page, player, loss_report):
    visit(page, loss_report)
    player.root.evaluate("player => player.select('acks=0')")

    steps = " ".join(
        player.root.evaluate("player => player.moment.run.stops.map(stop => stop.say?.en ?? '')")
    )
    assert "350 records of orders-0 are lost. The first of them is record 150." in steps
    assert "first" not in player.when.text_content()

    player.go_to_end()
    assert "200" in player.records("Producer", ".lost"), "it never reaches a log"


def test_a_group_of_two_topics_says_that_only_one_is_shown(page, player, tmp_path):
    scenario = tmp_path / "audit.toml"
    scenario.write_text("""# Billing reads one topic, and audit reads two.
        topic = [
            { name = "orders", replication-factor = 3 },
            { name = "refunds", replication-factor = 3 },
        ]
        workload = [
            { kind = "produce", topic = "orders", acks = 1, records = 100, rate = 10 },
            { kind = "produce", topic = "refunds", acks = "all", records = 100, rate = 10 },
            { kind = "consume", topic = "orders", group = "billing" },
            { kind = "consume", topic = ["orders", "refunds"], group = "audit", clients = 2 },
        ]

        [[fault]]
        at = "5s"
        do = "crash"
        target = "client(consumer-2)"
        for = "1s"

        # The player shows the topic that loses records.
        [[fault]]
        at = "7s"
        do = "delay"
        from = "follower(orders-0)"
        to = "leader(orders-0)"
        by = "2s"
        for = "2s"

        [[fault]]
        at = "8s"
        do = "power-loss"
        target = "leader(orders-0)"
        for = "20s"
    """)
    runs_of(scenario, tmp_path / "report")
    visit(page, (tmp_path / "report/report.html").as_uri())

    expect(page.locator(".group h3")).to_have_text(
        ["Consumer group billing", "Consumer group audit: reads 2 topics, and only orders is shown"]
    )
    # This producer sends none of the records that are shown.
    expect(page.locator("[data-machine=producer-2] small")).to_have_text("topic refunds")

    texts = " ".join(position["text"] for position in player.root.evaluate(READ_POSITIONS))
    assert "consumer-2 owns no partition of topic orders now" in texts
    assert re.search(r"In topic orders, consumer-\d \(group audit\) now owns orders-0", texts)
    expect(page.locator(".group .idle").last).to_contain_text("has none of these")
