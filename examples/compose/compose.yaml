# Three nodes on one host, to develop against: docker compose up --build
# Clients of this host use 127.0.0.1:5010, 5020 and 5030.
#
# On separate hosts, give each node its host's address, and publish both of its ports:
#   docker run -d -p 5010:5010 -p 5011:5011 -v pyraft-data:/data pyraft-fast \
#     -i 1 -a 10.0.0.1:5010 --bind 0.0.0.0 -e 2/10.0.0.2:5010,3/10.0.0.3:5010
#
# In place of flags, the image takes a command such as `status`, or the path of a mounted
# configuration file. Leave `dir` out of that file, because only /data outlives the container.
x-node: &node
  build: ../..  # no `image`: services that build the same tag at once can collide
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
  node1:
    <<: *node
    command: -i 1 -a node1:5010 --bind 0.0.0.0 -e 2/node2:5010,3/node3:5010 --http :8080
    ports: ["127.0.0.1:5010:5010"]
    volumes: ["data1:/data"]
  node2:
    <<: *node
    command: -i 2 -a node2:5010 --bind 0.0.0.0 -e 1/node1:5010,3/node3:5010 --http :8080
    ports: ["127.0.0.1:5020:5010"]
    volumes: ["data2:/data"]
  node3:
    <<: *node
    command: -i 3 -a node3:5010 --bind 0.0.0.0 -e 1/node1:5010,2/node2:5010 --http :8080
    ports: ["127.0.0.1:5030:5010"]
    volumes: ["data3:/data"]

volumes:
  data1:
  data2:
  data3:
