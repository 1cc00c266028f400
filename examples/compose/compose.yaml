# Three nodes on one machine, to develop against: docker compose up --build
# Clients of this host use 127.0.0.1:5010, 5020 and 5030.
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
