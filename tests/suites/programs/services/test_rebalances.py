"""The mistakes of a service with PostgreSQL are found and named, however its group rebalances."""
import pytest
from gated import MISTAKES, REBALANCES
from support import FAILS, PASSES, PROGRAMS, faultline, python, report_of

pytestmark = pytest.mark.usefixtures("postgres")


def gated(code, incident, rebalance, mistake, feed="payments.jsonl", batch=20):
    options = [
        "--with", "db=./db",
        "--check", 'psql -h db -U shop postgres -Atc "select cents from total"',
        "--input", feed,
        "--incident", incident,
        "--env", f"BATCH={batch}",
        "--keep-going",
    ]
    return report_of(code, *options, *python("gated.py", rebalance, mistake))


def mode_of_race(incident, rebalance, **options):
    (run,) = gated(FAILS, incident, rebalance, "updates-without-a-lock", **options)["runs"]
    return run["answer"]["mode"]


def paced(seconds):
    return f"python {PROGRAMS}/paced_input.py {seconds}"


@pytest.mark.parametrize("rebalance", REBALANCES)
def test_each_incident_happens_to_the_correct_service(rebalance):
    incidents = ["second-instance", *(incident for incident, _ in MISTAKES.values())]

    report = gated(PASSES, ",".join(incidents), rebalance, "none")
    assert report["test"]["missed_incidents"] == []


@pytest.mark.sampled
@pytest.mark.parametrize("rebalance", REBALANCES)
@pytest.mark.parametrize("mistake", MISTAKES)
def test_each_mistake_fails_its_incident_and_gets_its_mode(rebalance, mistake):
    incident, mode = MISTAKES[mistake]

    runs = gated(FAILS, incident, rebalance, mistake)["runs"]
    assert mode in [run["answer"]["mode"] for run in runs if run["verdict"] != "as-expected"]


def test_a_race_is_named_although_it_needs_no_fault_of_its_incident():
    assert mode_of_race("second-instance", "eager") == "concurrent-instances"


@pytest.mark.sampled
@pytest.mark.parametrize("rebalance", ["eager", "kip-848"])
@pytest.mark.parametrize("seconds", [0.04, 0.3])
@pytest.mark.parametrize("batch", [1, 20])
def test_a_race_is_found_at_any_pace_of_the_input(rebalance, seconds, batch):
    mode = mode_of_race("two-instances", rebalance, feed=paced(seconds), batch=batch)
    assert mode == "concurrent-instances"


@pytest.mark.parametrize("rebalance", ["cooperative", "kip-848"])
def test_no_rebalance_is_blamed_for_a_race(rebalance):
    mode = mode_of_race("second-instance", rebalance, feed=paced(0.1), batch=1)
    assert mode == "concurrent-instances"


def test_the_search_alone_finds_an_old_owner_that_is_not_fenced():
    gated(FAILS, "search", "eager", "does-not-fence")
    faultline(FAILS, "run", "reports/test/search.toml")


def test_the_search_finds_nothing_in_the_correct_service():
    assert gated(PASSES, "search", "eager", "none")["test"]["search"]["schedules"] >= 15
