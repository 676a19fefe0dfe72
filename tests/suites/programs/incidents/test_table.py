"""The table has each result as it comes, says what a failure did, and ends at the first one."""
import re
import subprocess
from pathlib import Path

import pytest
from support import FAILS, FAULTLINE, python, report_of, rows_of, text_of, unwrapped

WORKS_TWICE = [
    "--incident", "no-fault,program-crashes,crash-before-a-commit",
    "--processed", "did {value}",
    "--exactly-once",
    *python("wrong.py", "works_twice"),
]


@pytest.mark.parametrize("jobs", [1, 4])
def test_the_first_failure_ends_the_test_with_any_number_of_jobs(jobs):
    text = text_of(FAILS, "--jobs", jobs, *WORKS_TWICE)

    rows = rows_of(text)
    assert list(rows) == ["no-fault", "program-crashes"]
    assert re.fullmatch(r"FAILED with seed 1: \d+ records? reprocessed", rows["program-crashes"])
    assert "--keep-going runs 2 more incidents" in unwrapped(text)


def test_json_names_what_was_not_run_and_no_search_follows_a_failure():
    summary = report_of(FAILS, "--time", "1ms", *WORKS_TWICE)["test"]

    assert summary["not_run"] == ["program-crashes-later", "crash-before-a-commit"]
    assert summary["missed_incidents"] == []
    assert summary["search"] is None


def test_junit_skips_what_was_not_run():
    text = text_of(FAILS, "--format", "junit", *WORKS_TWICE)
    assert text.count('<skipped message="not run') == 2


def test_a_row_is_printed_before_later_incidents_have_run():
    options = ["--jobs", "1", "--incident", "no-fault,writes-are-rejected"]
    command = [FAULTLINE, "test", *options, *python("careless.py", "ignores-errors")]
    # This file is written when the shorter outage has passed.
    last_incident = Path("reports/test/writes-are-rejected-for-long.toml")

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as test:
        assert test.stdout.readline().split() == ["incident", "result"]
        assert test.stdout.readline().split() == ["no-fault", "passed"]
        assert not last_incident.exists()
        rest = test.stdout.read()

    assert last_incident.exists()
    assert re.search(r"for-long +FAILED with seed 1: \d+ records missing in invoices\n", rest)


@pytest.mark.parametrize(("query", "difference"), [
    ("select count(*) from ledger", r"`\d+` instead of `1000`"),
    ("select id from ledger order by id", r"\d+ lines instead of 1000"),
])
def test_each_failed_incident_shows_its_difference(query, difference):
    incidents = ["crash-before-any-commit", "crash-before-a-commit"]
    options = ["--incident", ",".join(incidents), "--check", f"sqlite3 ledger.db '{query}'"]

    text = text_of(FAILS, "--keep-going", *options, *python("ledger.py", "sqlite", "plain"))

    rows = rows_of(text)
    for incident in incidents:
        assert re.fullmatch(f"FAILED with seed 1: the check printed {difference}", rows[incident])
