#!/bin/sh
# Checks on Linux that a Mac with Apple silicon has a wheel of every dependency, and can compile
# every module. Zig provides clang and Apple's C headers, and conda-forge those of a Mac's Python.
# Nothing that is built here can run here.
# Usage: tools/macos.sh PYTHON FOLDER
set -eu

python=$1
mkdir -p "$2"
folder=$(cd "$2" && pwd)
version=$("$python" -c 'import sysconfig; print(sysconfig.get_python_version())')
mac_python=$folder/python$version
headers=$mac_python/include/python$version
zig=$folder/zig/ziglang/zig
export PIP_DISABLE_PIP_VERSION_CHECK=1

if [ ! -e "$headers/Python.h" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "missing: micromamba, which fetches the headers of a Mac's Python" >&2
        exit 1
    fi
    rm -rf "$mac_python" # micromamba refuses the remains of a failed attempt
    CONDA_OVERRIDE_OSX=14.0 micromamba create --yes --root-prefix "$folder/conda" --prefix "$mac_python" \
        --override-channels --channel conda-forge --platform osx-arm64 --no-deps "python=$version" >/dev/null
fi
[ -x "$zig" ] || "$python" -m pip install --quiet --no-compile --target "$folder/zig" ziglang

"$python" tools/dependencies.py darwin >"$folder/requirements.txt"
"$python" -m pip download --quiet --only-binary :all: --platform macosx_14_0_arm64 \
    --dest "$folder/wheels" -r "$folder/requirements.txt"

export ZIG_GLOBAL_CACHE_DIR="$folder/cache" ZIG_LOCAL_CACHE_DIR="$folder/cache"
"$python" -m tools.cross_compile pyx,cython,mypyc "$folder/modules" \
    "$zig" cc -target aarch64-macos -fno-sanitize=undefined -undefined dynamic_lookup -I"$headers"
echo "for macOS and Python $version, every dependency has a wheel and every module compiles"
