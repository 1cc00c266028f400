# Patroni on pyraft-fast; see docs/zookeeper.md. The environment gives each server what differs:
#
#   export PATRONI_NAME=pg1 PATRONI_POSTGRESQL_DATA_DIR=data/pg1
#   export PATRONI_POSTGRESQL_LISTEN=127.0.0.1:5441 PATRONI_POSTGRESQL_CONNECT_ADDRESS=127.0.0.1:5441
#   export PATRONI_RESTAPI_LISTEN=127.0.0.1:8001 PATRONI_RESTAPI_CONNECT_ADDRESS=127.0.0.1:8001
#   export PATRONI_SUPERUSER_PASSWORD=... PATRONI_REPLICATION_PASSWORD=...
#   PATH=/usr/lib/postgresql/15/bin:$PATH patroni patroni.yml
scope: demo

zookeeper:
  hosts: [127.0.0.1:2181, 127.0.0.1:2182, 127.0.0.1:2183]
  # Leave out set_acls, which needs x509 ACLs.
  # If the nodes have a password or users:
  # auth_data: {digest: "patroni:PASSWORD"}
  # If they have --tls-port:
  # use_ssl: true
  # cacert: ca.crt
  # cert: client.crt
  # key: client.key

bootstrap:
  dcs:
    ttl: 20               # the session's timeout: a dead primary is replaced after this long
    loop_wait: 2
    retry_timeout: 9      # the primary steps down if it reaches no node for this long
  initdb: [data-checksums]

postgresql:
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  parameters:
    unix_socket_directories: .
  pg_hba:
    - host all all 127.0.0.1/32 scram-sha-256
    - host replication replicator 127.0.0.1/32 scram-sha-256

watchdog:
  mode: "off"             # in production, give Patroni a watchdog device
