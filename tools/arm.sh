#!/bin/sh
# Makes an arm64 environment that runs under qemu, for `make test-arm`. It needs Debian 12 or later.
# Usage: tools/arm.sh PYTHON FOLDER
#
#   FOLDER/tree   a copy of the checkout, which the caller provides; we compile its ext/
#   FOLDER/root   Debian's Python for arm64, unpacked but not installed
#   FOLDER/bin    `python` and `pyraft-fast`, which work like those of a virtual environment
set -eu

host_python=$1
folder=$(cd "$2" && pwd)
root=$folder/root

if ! command -v aarch64-linux-gnu-gcc >/dev/null || ! command -v qemu-aarch64 >/dev/null; then
    echo "missing: a cross compiler or qemu. On Debian:" \
        "sudo apt-get install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user" >&2
    exit 1
fi

# With its own empty state, apt fetches every dependency, needs no root, and leaves the host alone.
apt_for_arm() {
    apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 \
        -o Dir::State="$folder/apt" -o Dir::State::status=/dev/null -o Dir::Cache="$folder/apt" \
        -o APT::Sandbox::User="$(id -un)" "$@"
}

if [ ! -e "$root/.ready" ]; then
    echo "fetching Python for arm64"
    mkdir -p "$root" "$folder/apt/lists/partial" "$folder/apt/archives/partial"
    apt_for_arm update || true # some of the host's sources may have nothing for arm64
    apt_for_arm install --yes --download-only --no-install-recommends python3 libpython3-dev libstdc++6
    for package in "$folder"/apt/archives/*.deb; do
        dpkg-deb --extract "$package" "$root"
    done
    [ -e "$root/lib" ] || ln -s usr/lib "$root/lib"
    # qemu looks for every file below this root first, and programs should see the host's settings.
    rm -rf "$folder/apt" "${root:?}/etc" "${root:?}/var" "$root"/usr/lib/python3*/sitecustomize.py
    touch "$root/.ready"
fi
python=$(readlink "$root/usr/bin/python3") # such as python3.11
packages=$folder/lib/$python/site-packages

if ! cmp -s pyproject.toml "$packages/.installed-for"; then
    rm -rf "$packages"
    "$host_python" tools/dependencies.py linux >"$folder/requirements.txt"
    "$host_python" -m pip install --quiet --disable-pip-version-check --no-compile --target "$packages" \
        --only-binary :all: --python-version "${python#python}" \
        --platform manylinux2014_aarch64 --platform manylinux_2_28_aarch64 \
        -r "$folder/requirements.txt" hiredis hypothesis pydantic pytest pytest-timeout redis
    cp pyproject.toml "$packages/.installed-for"
fi
echo "$folder/tree" >"$packages/pyraft_fast.pth"

# A node starts its second process through `sys.executable`. qemu's -0 makes that name this script,
# so the kernel need not know how to start arm64 programs.
mkdir -p "$folder/bin"
echo "home = $root/usr/bin" >"$folder/pyvenv.cfg"
cat >"$folder/bin/python" <<END
#!/bin/sh
exec qemu-aarch64 -L "$root" -0 "$folder/bin/python" "$root/usr/bin/$python" "\$@"
END
cat >"$folder/bin/pyraft-fast" <<END
#!/bin/sh
exec "$folder/bin/python" -P -m pyraft_fast "\$@"
END
# Some tests compile C and load it, so they need this compiler as `cc`.
cat >"$folder/bin/cc" <<END
#!/bin/sh
exec aarch64-linux-gnu-gcc -I"$root/usr/include/$python" -idirafter "$root/usr/include" "\$@"
END
chmod +x "$folder"/bin/*

"$host_python" -m tools.cross_compile pyx "$folder/tree" "$folder/bin/cc"

# Compiling bytecode under qemu would make a node's first start very slow. Bytecode is the same for
# all processors, so the host's Python of that version can do it.
compiler=/usr/bin/$python
[ -x "$compiler" ] || compiler=$folder/bin/python
"$compiler" -m compileall -q "$folder/tree/pyraft_fast" "$root/usr/lib/$python" "$packages"
