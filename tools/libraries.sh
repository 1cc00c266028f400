#!/bin/sh
# Installs Valkey, and the libraries that tests/libraries runs, into FOLDER.
# Usage: tools/libraries.sh PYTHON FOLDER
set -eu

conda=$(command -v micromamba || command -v mamba || command -v conda) && command -v npm >/dev/null || {
    echo "the tests of libraries need npm for BullMQ, and micromamba, mamba or conda for Valkey" >&2
    exit 1
}
rm -rf "$2"
"$1" -m venv "$2/python"
cd "$2"
suites="rq==3.1.0 django-redis==7.0.0"
pip="python/bin/python -m pip --quiet --disable-pip-version-check"
$pip install $suites "celery==5.7.*" "redis==8.*" msgpack psutil pytest pytest-mock pytest-xdist
$pip install dramatiq==2.2.1 limits==5.8.0 pottery==3.0.1 python-redis-lock==4.0.1 throttled-py==3.5.0
# With redis-py 8.2, RQ's workers often take a minute to stop, on any server. The suites stop hundreds.
$pip install --target redis-7 "redis==7.*"
$pip install --target models anthropic==2.25.0 geojson-pydantic==2.2.0 mcp-types==2.4.1 ollama==0.6.5 \
    openai==3.80.0 openapi-pydantic==0.6.0
$pip download --no-deps --no-binary rq,django-redis --dest sdists $suites
npm install --silent --prefix . bullmq@6 ioredis@6 rate-limiter-flexible@11 redis-semaphore@6 \
    sliding-window-rate-limiter@6
"$conda" create --yes --quiet --prefix "$PWD/valkey" --override-channels --channel conda-forge \
    valkey-server >/dev/null
