#!/bin/sh
# Makes an arm64 environment that runs under qemu, for `make test-arm`. It needs Debian and micromamba.
# Usage: tools/arm.sh PYTHON FOLDER
#
#   FOLDER/tree   a copy of the checkout, which the caller provides; we compile its ext/
#   FOLDER/root   conda-forge's Python for arm64
#   FOLDER/bin    `python` and `pyraft-fast`, which work like those of a virtual environment
set -eu

host_python=$1
folder=$(cd "$2" && pwd)
root=$folder/root
libc=/usr/aarch64-linux-gnu # it comes with the cross compiler
version=$("$host_python" -c 'import sysconfig; print(sysconfig.get_python_version())')
python=python$version

if ! command -v aarch64-linux-gnu-gcc >/dev/null || ! command -v qemu-aarch64 >/dev/null; then
    echo "missing: a cross compiler or qemu. On Debian:" \
        "sudo apt-get install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user" >&2
    exit 1
fi

if [ ! -e "$root/.ready" ]; then
    echo "fetching Python for arm64"
    rm -rf "$root" # micromamba refuses the remains of a failed attempt
    CONDA_OVERRIDE_GLIBC=2.28 micromamba create --yes --root-prefix "$folder/conda" --prefix "$root" \
        --override-channels --channel conda-forge --platform linux-aarch64 "python=$version" libstdcxx >/dev/null
    touch "$root/.ready"
fi
packages=$folder/lib/$python/site-packages

if ! cmp -s pyproject.toml "$packages/.installed-for"; then
    rm -rf "$packages"
    "$host_python" tools/dependencies.py linux >"$folder/requirements.txt"
    "$host_python" -m pip install --quiet --disable-pip-version-check --no-compile --target "$packages" \
        --only-binary :all: --python-version "$version" \
        --platform manylinux2014_aarch64 --platform manylinux_2_28_aarch64 \
        -r "$folder/requirements.txt" hiredis hypothesis pydantic pytest pytest-timeout redis
    cp pyproject.toml "$packages/.installed-for"
fi
echo "$folder/tree" >"$packages/pyraft_fast.pth"

# A node starts its second process through `sys.executable`. qemu's -0 makes that name this script,
# so the kernel need not know how to start arm64 programs.
mkdir -p "$folder/bin"
echo "home = $root/bin" >"$folder/pyvenv.cfg"
cat >"$folder/bin/python" <<END
#!/bin/sh
exec qemu-aarch64 -L $libc -0 "$folder/bin/python" "$root/bin/$python" "\$@"
END
cat >"$folder/bin/pyraft-fast" <<END
#!/bin/sh
exec "$folder/bin/python" -P -m pyraft_fast "\$@"
END
# Some tests compile C and load it, so they need this compiler as `cc`.
cat >"$folder/bin/cc" <<END
#!/bin/sh
exec aarch64-linux-gnu-gcc -I"$root/include/$python" "\$@"
END
chmod +x "$folder"/bin/*

"$host_python" -m tools.cross_compile pyx "$folder/tree" "$folder/bin/cc"

# Compiling bytecode under qemu would make a node's first start very slow. Bytecode is the same for
# all processors, so the host's Python can do it.
"$host_python" -m compileall -q "$folder/tree/pyraft_fast" "$root/lib/$python" "$packages"
