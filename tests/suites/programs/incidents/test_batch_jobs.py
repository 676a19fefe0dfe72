"""A job that reads its input and ends starts when that input is written."""
from pathlib import Path

import pytest
from support import (
    CANNOT_TELL, FAILS, PASSES, faultline, input_file, python, rows_of, text_of, unwrapped,
)

JOB = ["--partitions", 1, *python("batch.py")]
SLOW_INPUT = "for number in 1 2 3; do sleep 7; echo $number | kcat -P -b kafka -t in; done"


@pytest.mark.parametrize(("source", "records"), [("default", 1000), ("file", 30), ("slow", 3)])
def test_a_job_gets_its_whole_input(source, records):
    options = {"default": [], "file": input_file(range(30)), "slow": ["--input", SLOW_INPUT]}

    done = faultline(PASSES, "test", "--incident", "no-fault,aborted-input", *options[source], *JOB)
    assert f"reads in, and writes {records} distinct records to out" in unwrapped(done.stderr)


def test_a_job_survives_a_crash_and_fails_where_it_ignores_an_error():
    rows = rows_of(text_of(FAILS, *JOB))

    assert rows["program-crashes"] == "passed"
    assert "missing in out" in rows["one-send-fails"]


def test_a_crash_after_the_end_of_a_job_does_not_pass():
    rows = rows_of(text_of(CANNOT_TELL, "--incident", "program-crashes-later", *JOB))
    assert rows["program-crashes-later"].startswith("not tried, because the program had ended")


def test_aborted_records_that_the_program_never_fetched_do_not_pass():
    # It waits for one record, and ends before the aborted ones are written.
    Path("first.sh").write_text("kcat -C -b kafka -t in -c 1 > first")
    options = ["--incident", "aborted-input", "--partitions", 1, "--topic", "in"]

    text = text_of(CANNOT_TELL, *options, "--check", "cat first", "--", "sh", "first.sh")
    assert rows_of(text)["aborted-input"] == "not tried, because no broker served an aborted record"
