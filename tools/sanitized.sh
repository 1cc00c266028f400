#!/bin/sh
# Runs a command with ASan and UBSan, in the tree that `make sanitize` has built.
# Usage: tools/sanitized.sh COMMAND...
# Fails if the command fails, or if any process that it starts writes a report. The exit status
# alone would not do: a node restarts its consensus process, and its clients may never notice.
set -eu

reports=$(mktemp -d)
trap 'rm -rf "$reports"' EXIT
runtime=$("${CC:-gcc}" -print-file-name=libasan.so)

# Python does not free everything at exit, and some tests ask for more memory than there is.
asan=log_path=$reports/asan:detect_leaks=0:allocator_may_return_null=1
ubsan=log_path=$reports/ubsan:print_stacktrace=1

# With Python's own allocator, ASan would not see where a small object ends.
status=0
LD_PRELOAD=$runtime PYTHONMALLOC=malloc ASAN_OPTIONS=$asan UBSAN_OPTIONS=$ubsan "$@" || status=$?

if [ -n "$(ls "$reports")" ]; then
    tail -v -n +1 "$reports"/* >&2
    echo "the sanitizers have reported errors; see above" >&2
    exit 1
fi
exit "$status"
