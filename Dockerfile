# Stage 1 builds the wheel, stage 2 holds nothing but Python, that wheel and what it needs.
FROM python:3.15-slim AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends gcc libc6-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY pyproject.toml setup.py README.md LICENSE MANIFEST.in ./
COPY ext ext
COPY pyraft_fast pyraft_fast
RUN pip wheel --no-cache-dir --wheel-dir /wheels ".[sql]"

FROM python:3.15-slim
COPY --from=build /wheels /wheels
RUN pip install --no-cache-dir --no-index --find-links /wheels "pyraft-fast[sql]" \
    && rm -rf /wheels \
    && groupadd --gid 10001 raft \
    && useradd --create-home --uid 10001 --gid raft raft \
    && mkdir /data \
    && chown raft:raft /data
USER raft
VOLUME /data
WORKDIR /data
EXPOSE 5010 5011
STOPSIGNAL SIGTERM
# The same flags as `pyraft-fast`; without -a and -e, a cluster of one under the container's address.
# Clients outside the container need a password:
#   docker run -p 5010:5010 -e PYRAFT_FAST_REQUIREPASS="$PASSWORD" pyraft-fast
# Flags or a file's path start a node, in /data unless they name another folder.
# Any other first word is a command, such as `status`.
ENTRYPOINT ["sh", "-c", "case $1 in ''|-*|*[./]*) set -- --default-dir /data --default-address :5010 \"$@\";; esac; exec pyraft-fast \"$@\"", "sh"]
CMD ["--default-id", "1"]
