# A minimal configuration: prometheus --config.file=prometheus.yml
scrape_configs:
  - job_name: pyraft
    scrape_interval: 10s
    static_configs:
      - targets: ["127.0.0.1:8010", "127.0.0.1:8020", "127.0.0.1:8030"]
    # Where nodes have a password:
    # basic_auth: {username: default, password_file: /etc/prometheus/pyraft-password}
    # Where they have TLS, and their page is on another host:
    # scheme: https
    # tls_config: {ca_file: ca.crt, cert_file: client.crt, key_file: client.key}

  # If you keep an archive, with `pyraft-fast backup --follow --http :8019`:
  # - job_name: archive
  #   static_configs:
  #     - targets: ["127.0.0.1:8019"]

rule_files: [alerts.yml]
