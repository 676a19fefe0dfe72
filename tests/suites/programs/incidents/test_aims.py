"""An incident hits the step of a program that has the mistake, wherever that step is."""
import composed
import pytest
from support import (
    FAILS, PASSES, PROGRAMS, SERVICES, WITH_HTTP_SERVER, failed_incidents, input_file, python,
    rows_of, text_of,
)

WITH_TCP_SERVER = [
    "--with", f"api=python {PROGRAMS}/composed.py api",
    "--check", f"python {PROGRAMS}/composed.py count",
]


def test_a_run_without_faults_shows_where_a_commit_is_ahead_of_the_work():
    options = [
        "--with", f"registry=python {SERVICES}/registry.py",
        "--input", f"python {PROGRAMS}/users.py write",
        "--check", "sort -u names.txt",
        "--processed", "stored {partition} {offset}",
        "--incident", "no-fault",
    ]
    assert failed_incidents(FAILS, *options, *python("users.py")) == {"commit-ahead-of-work"}


@pytest.mark.parametrize(
    ("unchecked", "code"), [("all", FAILS), ("some", FAILS), ("few", FAILS), ("none", PASSES)]
)
def test_a_send_fails_on_each_output_topic(unchecked, code):
    failed_incidents(code, "--incident", "one-send", *python("steps.py", "send", unchecked))


@pytest.mark.parametrize(("mode", "source", "code"), [
    ("unchecked", "file", FAILS),
    ("checked", "file", PASSES),
    pytest.param("unchecked", "default", FAILS, marks=pytest.mark.exhaustive),
])
def test_a_send_that_only_follows_an_error_fails_too(mode, source, code):
    options = [
        "--topic", "orders",
        "--incident", "companion-response-is-lost,calls-fail",
        *WITH_TCP_SERVER,
    ]
    if source == "file":
        options += input_file(range(60))

    for incident in failed_incidents(code, *options, *python("retry_topic.py", mode)):
        assert incident.endswith("-and-one-send-fails-retries")


@pytest.mark.parametrize(("topic", "code"), [("usual", FAILS), ("rare", FAILS), ("none", PASSES)])
def test_a_flush_with_a_timeout_is_found_on_each_output_topic(topic, code):
    text_of(code, "--incident", "crash-while-sends-fail", *python("impatient.py", topic))


@pytest.mark.sampled
@pytest.mark.parametrize("size", [7, 50, 300])
@pytest.mark.parametrize(("mistake", "code", "incidents"), [
    ("leaves", FAILS, {"sigterm-in-a-batch"}),
    ("watermark", FAILS, {"a-later-send-fails"}),
    ("none", PASSES, set()),
])
def test_half_done_work_is_found_in_a_batch_of_any_size(mistake, code, incidents, size):
    options = [
        "--processed", "done {partition} {offset}",
        "--incident", "sigterm-in-a-batch,a-later-send-fails",
        "--keep-going",
    ]

    failed = failed_incidents(code, *options, *python("halfway.py", mistake, size))
    assert {name.rstrip("-123") for name in failed} == incidents


# The number of the other writer's records, and the seconds between them.
WRITERS = {"ends-early": "1 0", "slow": "8 2", "fast": "45 0.3", "endless": "9999 5"}


def with_writer(writer):
    return ["--with", f"other=python {PROGRAMS}/other_writer.py {WRITERS[writer]}"]


@pytest.mark.parametrize("writer", WRITERS)
@pytest.mark.parametrize(("mistake", "code"), [("watermark", FAILS), ("none", PASSES)])
def test_a_later_send_fails_in_a_topic_that_others_write_too(mistake, code, writer):
    options = ["--incident", "a-later-send-fails", *with_writer(writer)]
    failed_incidents(code, *options, *python("halfway.py", mistake, 50))


@pytest.mark.parametrize("partition", [0, 1, 2])
def test_a_later_send_fails_in_each_partition_of_a_shared_topic(partition):
    options = ["--incident", "a-later-send-fails", *with_writer("slow")]
    failed_incidents(FAILS, *options, *python("halfway.py", f"ignores-{partition}", 50))


@pytest.mark.parametrize(("partitions", "runs"), [(1, 1), (8, 3)])
def test_a_later_send_fails_once_at_each_leader(partitions, runs):
    options = ["--incident", "a-later-send-fails", "--partitions", partitions]

    rows = rows_of(text_of(PASSES, *options, *python("halfway.py", "none", 50)))
    assert list(rows.values()) == ["passed, with 1 restart after its own crash"] * runs


@pytest.mark.sampled
@pytest.mark.parametrize("seconds", [0.5, 4, 9])
@pytest.mark.parametrize("incident", ["companion-returns-errors", "calls-fail"])
@pytest.mark.parametrize("noise", ["pings", "none"])
@pytest.mark.parametrize(("mistake", "code"), [("ignores-calls", FAILS), ("checks-calls", PASSES)])
def test_an_outage_meets_a_call_however_rare_calls_are(seconds, incident, noise, mistake, code):
    options = ["--incident", incident, "--skip", "calls-fail-for-long", "--env", f"NOISE={noise}"]
    text_of(code, *WITH_HTTP_SERVER, *options, *python("batched.py", mistake, seconds))


def composed_services():
    """Two mistakes could hide a miss, so each comes alone. The sample has one of each kind."""
    kinds = set()
    for design in reversed(composed.combinations()):
        mistakes = composed.mistakes(**design)
        if len(mistakes) > 1:
            continue

        kind = (design["sink"], mistakes[0] if mistakes else design["retry"])
        marks = [pytest.mark.exhaustive] if kind in kinds else []
        kinds.add(kind)
        yield pytest.param(design, marks=marks, id="-".join(design.values()))


@pytest.mark.parametrize("design", list(composed_services()))
def test_the_verdict_on_a_service_follows_from_its_design(design):
    calls = design["sink"] == "call"
    hang = "one-call-hangs" if calls else "crash-during-a-send"
    incidents = {
        "overtakes": hang,
        "commits-first": hang,
        "skips": "calls-fail" if calls else "writes-are-rejected",
        "begins-at-end": "crash-before-any-commit",
    }

    mistakes = composed.mistakes(**design)
    selected = incidents[mistakes[0]] if mistakes else ",".join(incidents.values())
    options = ["--incident", selected, *input_file(range(60))]
    if calls:
        options += WITH_TCP_SERVER

    words = [f"{key}={value}" for key, value in design.items()]
    failed_incidents(FAILS if mistakes else PASSES, *options, *python("composed.py", *words))
