"""What `faultline test` finds out or refuses before its first incident."""
import ctypes
import struct

import pytest
from support import CANNOT_TELL, PASSES, SERVICES, UNFINISHED, faultline, python, unwrapped

PR_SET_SECCOMP = 22
PR_SET_NO_NEW_PRIVS = 38
SECCOMP_MODE_FILTER = 2


def forbid_ptrace():
    """Installs a seccomp filter, as a container does."""
    # Load the number of the call. If it is 101, return EPERM. Otherwise allow it.
    steps = [(0x20, 0, 0, 0), (0x15, 0, 1, 101), (6, 0, 0, 0x50001), (6, 0, 0, 0x7FFF0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))

    libc = ctypes.CDLL(None)
    assert libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0) == 0


@pytest.mark.parametrize(("arguments", "code"), [
    (["test", "--", "true"], CANNOT_TELL),
    (["run", SERVICES / "billing.toml"], UNFINISHED),
])
def test_a_system_without_ptrace_is_pointed_to_the_wall_clock(arguments, code):
    done = faultline(code, *arguments, preexec_fn=forbid_ptrace)

    text = unwrapped(done.stdout + done.stderr)
    assert "cannot use ptrace and seccomp, because this system or container forbids it" in text
    assert "on the wall clock" in text


@pytest.mark.parametrize(("command", "reason"), [
    (["absent"], "no program"),
    (["python", "-c", "import absent"], "\n  ModuleNotFoundError"),
])
def test_a_program_that_cannot_start_anywhere_is_not_pointed_to_the_wall_clock(command, reason):
    error = faultline(CANNOT_TELL, "test", "--", *command).stderr

    assert reason in error
    assert "wall clock" not in error


def test_an_unknown_incident_is_refused_before_any_run():
    error = faultline(CANNOT_TELL, "test", "--incident", "flood", "--", "true").stderr

    assert "commit-ahead-of-work" in error
    assert "Running" not in error


@pytest.mark.sampled
@pytest.mark.parametrize("partition", [0, 2])
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_an_output_is_found_in_any_partition(partition, protocol):
    program = python("one_partition.py", partition, protocol)

    done = faultline(PASSES, "test", "--incident", "no-fault", *program)
    assert "reads sales, and writes 1000 distinct records to invoices" in unwrapped(done.stderr)
