"""Kafka Streams and the share consumer get their true verdicts."""
import os
import subprocess
from pathlib import Path

import pytest
from support import FAILS, PASSES, PROGRAMS, ROOT, failed_incidents


def totals(code, guarantee):
    options = ["--seeds", 1, "--incident", "crash-before-a-commit,second-instance"]
    command = ["java", "-cp", "target:target/*", "Totals", guarantee]
    return failed_incidents(code, *options, "--", *command, cwd=ROOT / "examples/streams")


def test_streams_has_wrong_totals_with_at_least_once():
    assert totals(FAILS, "at_least_once")


def test_streams_has_right_totals_with_exactly_once():
    totals(PASSES, "exactly_once_v2")


@pytest.fixture
def worker():
    """Compiles the share consumer, and returns the arguments that test it."""
    subprocess.run([ROOT / "tests/suites/kafka/kafka", "install"], check=True)
    kafka = Path(os.environ.get("KAFKA_HOME", Path.home() / ".cache/kafka-reference"))
    jars = [*kafka.glob("libs/kafka-clients-*.jar"), *kafka.glob("libs/slf4j-api-*.jar")]
    path = ":".join(map(str, [*jars, Path.cwd()]))

    subprocess.run(["javac", "-cp", path, "-d", ".", PROGRAMS / "Worker.java"], check=True)
    return ["--seeds", 1, "--processed", "done {value}", "--", "java", "-cp", path, "Worker"]


def test_a_share_consumer_passes_if_it_accepts_after_its_work(worker):
    failed_incidents(PASSES, *worker)


def test_a_share_consumer_loses_records_that_it_accepts_before_its_work(worker):
    assert "program-crashes" in failed_incidents(FAILS, *worker, "early")
