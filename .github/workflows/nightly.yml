name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
env:
  PYRAFT_FAST_TEST_STRICT: "1" # a test that lacks Redis 7.0 or ps fails, instead of being skipped

jobs:
  test-long:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # a test builds the last release from the history
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: >-
          sudo apt-get update && sudo apt-get install -y clang haproxy rclone default-jdk-headless libcurator-recipes-java
          libzookeeper-java musl-tools redis-server redis-tools
      # Chromium's sandbox needs user namespaces, which Ubuntu 24.04 denies to programs without
      # an AppArmor profile.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test-long PYTHON=python VARIANTS=test-posix

  other-checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [sanitize, test-libraries, soak]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: sudo apt-get update && sudo apt-get install -y redis-server redis-tools
      - if: matrix.target == 'test-libraries' # it installs Valkey from conda-forge
        uses: mamba-org/setup-micromamba@v3
      - if: matrix.target == 'soak' # other seeds every night
        run: echo "ARGS=--first $((GITHUB_RUN_NUMBER * 5000))" >> "$GITHUB_ENV"
      - run: make ${{ matrix.target }} PYTHON=python
