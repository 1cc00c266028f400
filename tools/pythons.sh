#!/bin/sh
# Prints one interpreter for each supported Python version on this machine.
# Looks on PATH, then among the installations of pyenv and uv.
set -eu

usable() { # usable PYTHON VERSION: can it make an environment and build extensions?
    "$1" -c 'import ensurepip, os, sys, sysconfig
assert sysconfig.get_config_var("LDVERSION") == sys.argv[1]
assert os.path.exists(os.path.join(sysconfig.get_paths()["include"], "Python.h"))
print(os.path.realpath(sys.executable))' "$2" 2>/dev/null
}

pyenv=${PYENV_ROOT:-$HOME/.pyenv}/versions
uv=${UV_PYTHON_INSTALL_DIR:-${XDG_DATA_HOME:-$HOME/.local/share}/uv/python}
for version in 3.10 3.11 3.12 3.13 3.14 3.15; do
    name=python$version
    for candidate in "$name" "$pyenv"/*/bin/"$name" "$uv"/*/bin/"$name"; do
        if usable "$candidate" "$version"; then
            continue 2
        fi
    done
    echo "skipping Python $version: none was found that has venv and C headers" >&2
done
