#!/bin/sh
# Builds the sdist, and from it a manylinux wheel. They reach ./dist only if their descriptions
# render, and the wheel works outside the checkout.
# Usage: tools/wheels.sh PYTHON
set -eu

python=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
unset PYTHONPATH
export PIP_DISABLE_PIP_VERSION_CHECK=1
export PYRAFT_FAST_OBJECTS="${PYRAFT_FAST_OBJECTS:-$PWD/build/objects}"

quietly() { # show a command's output only if it fails
    "$@" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
}

"$python" -m venv "$work/tools"
tools=$work/tools/bin
quietly "$tools/pip" install auditwheel build patchelf 'readme-renderer[md]' twine
# Building from an sdist keeps the leftovers of earlier builds out of the wheel.
quietly "$tools/python" -m build --sdist --outdir "$work" .
quietly "$tools/twine" check --strict "$work"/*.tar.gz
"$tools/python" tools/check_description.py "$work"/*.tar.gz >"$work/notes"
mkdir -p dist

echo "building the wheel; this takes a few minutes the first time"
venv=$work/venv
"$python" -m venv "$venv"
quietly "$venv/bin/pip" wheel --no-deps --wheel-dir "$venv/built" "$work"/*.tar.gz
quietly env PATH="$tools:$PATH" auditwheel repair --wheel-dir "$venv/tagged" "$venv"/built/*.whl
wheel=$(echo "$venv"/tagged/*.whl)
quietly "$tools/twine" check --strict "$wheel"
quietly "$venv/bin/pip" install --prefer-binary "$wheel"
quietly "$venv/bin/python" tools/smoke_test.py
mv "$wheel" "$work"/*.tar.gz dist/
echo "built and tested dist/${wheel##*/}"
cat "$work/notes"
