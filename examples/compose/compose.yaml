# Three nodes on one host, to develop against: docker compose up --build
# Clients of this host use 127.0.0.1:5010, 5020 and 5030. The first start makes their password:
#   docker compose exec node1 cat /secrets/password
#
# On separate hosts, give each node its host's address and the same two files, and publish both ports:
#   docker run -d -p 5010:5010 -p 5011:5011 -v pyraft-data:/data -v /etc/pyraft-fast:/secrets:ro \
#     pyraft-fast -i 1 -a 10.0.0.1:5010 --bind 0.0.0.0 -e 2/10.0.0.2:5010,3/10.0.0.3:5010 \
#     --requirepass-file /secrets/password --cluster-secret-file /secrets/cluster-secret
#
# In place of flags, the image takes a command such as `status`, or the path of a mounted
# configuration file. Leave `dir` out of that file, because only /data outlives the container.
x-node: &node
  build: ../..  # no `image`: services that build the same tag at once can collide
  depends_on:
    secrets: {condition: service_completed_successfully}
  environment:
    PYRAFT_FAST_REQUIREPASS_FILE: /secrets/password
    PYRAFT_FAST_CLUSTER_SECRET_FILE: /secrets/cluster-secret
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test:
      - CMD
      - python
      - -c
      - "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8080/readyz', timeout=2)"
    interval: 5s
    start_period: 30s

services:
  secrets:
    build: ../..
    network_mode: none
    volumes: ["secrets:/data"]  # a new volume at /data belongs to the image's user
    entrypoint:
      - python
      - -c
      - |
        import os, pathlib, secrets
        os.umask(0o077)
        for file in map(pathlib.Path, ("password", "cluster-secret")):
            if not (file.exists() and file.stat().st_size):
                file.write_text(secrets.token_hex(32) + "\n")
  node1:
    <<: *node
    command: -i 1 -a node1:5010 --bind 0.0.0.0 -e 2/node2:5010,3/node3:5010 --http :8080
    ports: ["127.0.0.1:5010:5010"]
    volumes: ["data1:/data", "secrets:/secrets:ro"]
  node2:
    <<: *node
    command: -i 2 -a node2:5010 --bind 0.0.0.0 -e 1/node1:5010,3/node3:5010 --http :8080
    ports: ["127.0.0.1:5020:5010"]
    volumes: ["data2:/data", "secrets:/secrets:ro"]
  node3:
    <<: *node
    command: -i 3 -a node3:5010 --bind 0.0.0.0 -e 1/node1:5010,2/node2:5010 --http :8080
    ports: ["127.0.0.1:5030:5010"]
    volumes: ["data3:/data", "secrets:/secrets:ro"]

volumes:
  data1:
  data2:
  data3:
  secrets:
