#!/bin/sh
# Makes the virtual environment that `make run` and `make test` use, and installs what is missing.
# Usage: tools/prepare.sh run|test VENV [PYTHON]
# Debian packages are installed only when root and apt-get is there; otherwise one line names them.
set -eu

purpose=$1
venv=$2
missing=""
packages=""
is_needed=""

has() {
    command -v "$1" >/dev/null 2>&1
}

want() { # want WHAT PACKAGES...: remember what is missing and where Debian has it
    missing="$missing${missing:+, }$1"
    shift
    packages="$packages $*"
}

need() { # the same, for what we cannot do without
    is_needed=1
    want "$@"
}

go_on_without() { # go_on_without MESSAGE
    echo "$1" >&2
    [ -z "$is_needed" ] || exit 1
    echo "the tests that need these will be skipped" >&2
}

install() { # show the build's progress, and the rest of pip's output only if it fails
    log=$venv/install.log
    { "$venv/bin/python" -m pip install -v --disable-pip-version-check "$@" 2>&1 && echo done; } |
        tee "$log" | grep --line-buffered '^ *build: ' || true
    if [ "$(tail -n 1 "$log")" != done ]; then
        tail -n 40 "$log" >&2
        echo "the installation failed; $log has all of its output" >&2
        exit 1
    fi
}

python=$("$(dirname "$0")/python.sh" "${3:-}")
short=$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])')

"$python" -c 'import venv, ensurepip' >/dev/null 2>&1 || need "Python's venv module" "python$short-venv"
[ "${CC:-}" = clang ] && compiler=clang || compiler=gcc
has "${CC:-cc}" || need "a C compiler" $compiler libc6-dev
"$python" -c 'import os, sys, sysconfig
sys.exit(not os.path.exists(os.path.join(sysconfig.get_paths()["include"], "Python.h")))' ||
    need "Python's C headers" "python$short-dev"
if [ "$purpose" = test ]; then
    if [ -z "${PYRAFT_FAST_POSIX:-}" ]; then
        has ps || want ps procps
    else
        has ps || need ps procps
    fi
    if [ -z "${PYRAFT_FAST_TEST_LONG:-}" ]; then
        has redis-server || has valkey-server || want redis-server redis-server
        has redis-benchmark || has valkey-benchmark || want "redis-benchmark and redis-cli" redis-tools
    else
        has redis-server || need redis-server redis-server
        has redis-benchmark || need "redis-benchmark and redis-cli" redis-tools
        has chromium || need chromium chromium
        [ -e /usr/share/java/zookeeper.jar ] || need ZooKeeper libzookeeper-java
        [ -e /usr/share/java/curator-recipes.jar ] || need "Apache Curator" libcurator-recipes-java
        has haproxy || need HAProxy haproxy
        has rclone || need rclone rclone
        has musl-gcc || need musl musl-tools
        has javac || need "a JDK" default-jdk-headless
    fi
fi

if [ -n "$missing" ]; then
    if [ "$(id -u)" = 0 ] && has apt-get; then
        echo "installing with apt-get: $missing"
        # A freshly installed redis-server would start a service of its own: forbid that.
        policy=/usr/sbin/policy-rc.d
        ours=""
        if [ ! -e "$policy" ]; then
            ours=$policy
            printf '#!/bin/sh\nexit 101\n' >"$policy"
            chmod +x "$policy"
        fi
        status=0
        { apt-get update -qq &&
            DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $packages >/dev/null; } || status=$?
        [ -z "$ours" ] || rm -f "$ours"
        [ "$status" = 0 ] || go_on_without "apt-get could not install:$packages"
    elif [ "$(uname)" = Darwin ]; then
        go_on_without "missing: $missing. On a Mac, xcode-select --install gets a compiler, and brew install redis gets Redis"
    else
        go_on_without "missing: $missing. On Debian or Ubuntu: sudo apt-get install$packages"
    fi
fi

# The long tests also compare with the version of Redis that a node reports, which Debian lacks.
redis=$venv/redis-7.4
conda=""
if [ "$purpose" = test ] && [ -n "${PYRAFT_FAST_TEST_LONG:-}" ] && [ -z "${REDIS_7_4:-}" ] &&
    [ ! -x "$redis/bin/redis-server" ]; then
    conda=$(command -v micromamba || command -v mamba || command -v conda) || {
        echo "the long tests need Redis 7.4. Install micromamba, mamba or conda, which can fetch it," \
            "or set REDIS_7_4=/path/to/redis-server" >&2
        exit 1
    }
fi

echo "preparing $venv (Python $short) to $purpose; the first build takes a few minutes"
export PIP_COMPILE=0 # Python caches what it imports, which is far less
[ -x "$venv/bin/python" ] || "$python" -m venv "$venv"
if [ -n "$conda" ]; then
    echo "installing Redis 7.4 from conda-forge"
    "$conda" create --yes --quiet --prefix "$(cd "$venv" && pwd)/redis-7.4" \
        --override-channels --channel conda-forge redis-server=7.4 >/dev/null
fi
if [ "$purpose" = test ] && [ -n "${PYRAFT_FAST_TEST_LONG:-}" ] && [ ! -x "$venv/kubernetes/bin/kubectl" ] &&
    conda=$(command -v micromamba || command -v mamba || command -v conda); then
    echo "installing Helm, kubectl and a control plane from conda-forge"
    "$conda" create --yes --quiet --prefix "$(cd "$venv" && pwd)/kubernetes" \
        --override-channels --channel conda-forge kubernetes-helm=4.2 kubernetes-server=1.34 \
        kubernetes-client=1.34 etcd >/dev/null
fi
if [ "$purpose" = test ]; then
    if [ -n "${PYRAFT_FAST_TEST_LONG:-}" ]; then
        extras=sql,test,test-long versions="3.4.1 5 7 8"
    else
        extras=sql,test versions=8
    fi
    # After `make run` the package is up to date, and building it again would take half a minute.
    if [ -x "$venv/bin/pyraft-fast" ] && MAKEFLAGS= make --question "$venv/.ready-run" VENV="$venv"; then
        install "pyraft-fast[$extras]"
    else
        install -e ".[$extras]"
    fi
    # Every redis-py that people have, each beside the others. 3.4.1 wants distutils, which
    # setuptools still has.
    for version in $versions; do
        library=$venv/clients/redis-$version
        [ -d "$library/redis" ] && continue
        exact="==$version"
        [ "$version" = 3.4.1 ] || exact="==$version.*"
        "$venv/bin/python" -m pip install --quiet --disable-pip-version-check \
            --target "$library" "redis$exact" $([ "$version" != 3.4.1 ] || echo setuptools)
    done
else
    install -e ".[sql]"
fi
# What needed no new compilation is as good as new.
find pyraft_fast -name '*.so' -exec touch {} +
