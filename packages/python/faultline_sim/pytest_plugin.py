"""The fixtures `kafka` and `history`. pytest loads them when this package is installed."""
import pytest

from faultline_sim import Cluster, History

# The controller notices a dead broker after 2 s instead of 9 s, and the first consumer does not wait for 50 partitions.
QUICK = ["broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=250", "offsets.topic.num.partitions=1"]


@pytest.fixture
def kafka():
    """Three Kafka brokers for one test."""
    with Cluster("--brokers", "3", *(f"--config={line}" for line in QUICK)) as cluster:
        yield cluster


@pytest.fixture
def history(tmp_path):
    """What the clients of one test have sent and processed."""
    return History(tmp_path / "history.jsonl")
