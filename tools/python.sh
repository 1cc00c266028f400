#!/bin/sh
# Prints the interpreter to build with, or says in one line that there is none.
# Usage: tools/python.sh [PYTHON]
set -eu

wanted=${1:-}
for candidate in ${wanted:-python3 python3.15}; do
    if "$candidate" -c 'import sys; sys.exit(sys.version_info < (3, 15))' >/dev/null 2>&1; then
        echo "$candidate"
        exit
    fi
done
echo "pyraft-fast needs Python 3.15${wanted:+, which $wanted is not}; name it with: make PYTHON=/path/to/python3.15" >&2
exit 1
