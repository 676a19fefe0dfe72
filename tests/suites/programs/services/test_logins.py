"""Each client logs in with each protocol, in a run and on a server."""
import json
import os
import subprocess
from pathlib import Path

import pytest
from support import FAULTLINE, PASSES, PROGRAMS, UNFINISHED, runs_of, scenario_file, unwrapped

CLIENT = ["python", str(PROGRAMS / "secure.py")]

each_library = pytest.mark.parametrize("library", ["confluent", "kafka"])
each_mechanism = pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])


def simulated_login(code, library, protocol, mechanism, password):
    command = [*CLIENT, library, "b-1.example.com:9096", protocol, mechanism, password]
    text = f"""# It logs in.
        duration = '2s'

        [[topic]]
        name = 't'
        replication-factor = 3

        [[workload]]
        kind = 'application'
        topic = 't'
        command = {json.dumps(command)}
        logins = {{ shop = 'right' }}
    """
    return runs_of(code, scenario_file(text))[0]


@pytest.mark.sampled
@each_library
@each_mechanism
@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_a_run_accepts_only_the_right_password(library, mechanism, protocol):
    right = simulated_login(PASSES, library, protocol, mechanism, "right")
    assert "sees 3 brokers" in right["applications"][0]["output"][-1]

    wrong = simulated_login(UNFINISHED, library, protocol, mechanism, "wrong")
    assert "logged in as `shop`" in unwrapped(wrong["problems"][0])


def test_a_run_with_tls_and_scram_repeats():
    login = ["kafka", "SASL_SSL", "SCRAM-SHA-512", "right"]
    assert simulated_login(PASSES, *login)["digest"] == simulated_login(PASSES, *login)["digest"]


@pytest.fixture
def brokers(monkeypatch):
    """The addresses of a server, which ends when its input is closed."""
    monkeypatch.setenv("TMPDIR", os.getcwd())
    serve = [FAULTLINE, "serve", "--temporary", "--brokers", "3", "--tls", "--login", "shop:right"]

    with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        addresses = server.stdout.readline().decode().strip()
        monkeypatch.setenv("CA", str(next(Path().glob("*/ca.pem"))))
        yield addresses


def is_served(*arguments):
    done = subprocess.run([*CLIENT, *arguments], stdout=subprocess.PIPE, text=True, check=False)
    return "sees 3 brokers" in done.stdout


@each_library
@each_mechanism
def test_a_server_accepts_the_right_password(brokers, library, mechanism):
    assert is_served(library, brokers, "SASL_SSL", mechanism, "right")


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-512"])
def test_a_server_rejects_a_wrong_password(brokers, mechanism):
    assert not is_served("confluent", brokers, "SASL_SSL", mechanism, "wrong")


@pytest.mark.parametrize("protocol", ["SSL", "SASL_PLAINTEXT"])
def test_a_server_demands_both_tls_and_a_login(brokers, protocol):
    assert not is_served("confluent", brokers, protocol, "PLAIN", "right")
