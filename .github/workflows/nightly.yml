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
    strategy:
      fail-fast: false
      matrix:
        python: ["3.10", "3.11", "3.12", "3.13", "3.14", "3.15"]
        include:
          - python: "3.10" # the lowest versions have wheels for it
            variants: test-posix test-lowest
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases from the history
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: >-
          sudo apt-get update && sudo apt-get install -y clang default-jdk-headless libcurator-recipes-java
          libzookeeper-java musl-tools redis-server redis-tools
      - run: make test-long PYTHON=python VARIANTS="${{ matrix.variants }}"
