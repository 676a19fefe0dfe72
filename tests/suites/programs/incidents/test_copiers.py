"""Each mistake of a service that copies a topic fails the incident that is made for it."""
import pytest
from support import CANNOT_TELL, FAILS, PASSES, python, rows_of, text_of, unwrapped


def careless(code, mistake, *options, line="copied {value}"):
    program = python("careless.py", mistake)
    return text_of(code, "--seeds", 1, "--processed", line, *options, *program)


def failures_of(mistake, *options):
    rows = rows_of(careless(FAILS, mistake, *options))
    return [name for name, result in rows.items() if result.startswith("FAILED with seed 1:")]


def test_a_correct_service_passes():
    assert "careless passed all" in unwrapped(careless(PASSES, "fixed"))


def test_too_few_outputs_fail_without_a_fault():
    assert "no-fault" in failures_of("fixed", "--outputs", 901)


def test_a_line_that_the_service_never_prints_is_refused():
    careless(CANNOT_TELL, "fixed", line="sold {value}")


def test_an_early_commit_fails_only_a_crash_after_it():
    failed = failures_of("commits-first", "--keep-going", "--incident", "crash-before,crash-after")

    assert "crash-after-a-commit" in failed
    assert "crash-before-a-commit" not in failed


def test_acks_1_fails_when_the_followers_are_behind():
    assert "followers-are-behind" in failures_of("acks-1", "--incident", "followers-are-behind")


def test_ignored_errors_fail_only_where_a_send_fails():
    assert failures_of("ignores-errors", "--keep-going") == [
        "one-send-fails",
        "a-later-send-fails-1",
        "a-later-send-fails-2",
        "a-later-send-fails-3",
        "writes-are-rejected-for-long",
    ]


def test_a_short_timeout_fails_when_writes_are_rejected():
    assert "writes-are-rejected" in failures_of("gives-up", "--incident", "writes-are-rejected")


def test_a_commit_outside_the_transaction_is_not_exactly_once():
    options = ["--exactly-once", "--incident", "crash-before-a-commit"]
    assert "crash-before-a-commit" in failures_of("commits-outside", *options)


@pytest.mark.exhaustive
def test_an_output_that_depends_on_timing_is_not_counted():
    assert "Its output was not counted" in unwrapped(careless(PASSES, "batches"))


def test_a_job_that_ends_when_it_is_idle_passes():
    careless(PASSES, "job")


def test_a_job_that_begins_behind_its_input_is_refused():
    careless(CANNOT_TELL, "job-from-latest")


def test_output_that_a_crash_takes_from_the_buffer_is_missing():
    # No request has shown these records.
    text = text_of(FAILS, "--seeds", 1, "--processed", "copied {value}", *python("hasty.py"))
    assert "records missing in invoices" in unwrapped(text)
