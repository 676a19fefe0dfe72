# Runs the long suites once a week, and before a release. Each subject of `.ci/long` is a job.
name: long

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"
  # Nobody waits for this workflow, so it takes the full sweeps and not a sample.
  FAULTLINE_LONG: all

jobs:
  subject:
    strategy:
      fail-fast: false
      matrix:
        subject: [simulator, answers, fuzzer, durability, clients, server, kafka, incidents, services, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Allow the user namespaces that the tests of the tools need
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/long ${{ matrix.subject }}
