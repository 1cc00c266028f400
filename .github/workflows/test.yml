name: test
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
env:
  PYRAFT_FAST_TEST_STRICT: "1" # a test that lacks Redis 7.0 or ps fails, instead of being skipped

jobs:
  test:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: sudo apt-get update && sudo apt-get install -y redis-server redis-tools
      - run: make test PYTHON=python

  # Many tests read /proc or need other parts of Linux. A Mac runs those of the Raft rules and the
  # machines, and then three real nodes.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      PYRAFT_FAST_TEST_STRICT: "" # this runner has no Redis 7.0
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: make pytest PYTHON=python ARGS="tests/unit/raft tests/unit/machines"
      - run: python -m pip install . && python tools/smoke_test.py
