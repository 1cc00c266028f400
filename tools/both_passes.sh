#!/bin/sh
# Runs the tests that need the sources, and then all others on the compiled modules.
# Usage: tools/both_passes.sh PYTEST [ARGUMENT ...]
no_tests=5 # pytest's exit status; the arguments may select tests for only one of the passes

PYRAFT_FAST_TEST_SOURCES=1 "$@" -m from_source
from_source=$?
PYRAFT_FAST_TEST_SOURCES=0 "$@"
compiled=$?

[ $from_source = 0 ] || [ $from_source = $no_tests ] || exit $from_source
[ $compiled != $no_tests ] || exit $from_source
exit $compiled
