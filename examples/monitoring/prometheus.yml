# A minimal configuration: prometheus --config.file=prometheus.yml
scrape_configs:
  - job_name: pyraft
    scrape_interval: 10s
    static_configs:
      - targets: ["127.0.0.1:8010", "127.0.0.1:8020", "127.0.0.1:8030"]
    # Where nodes have a password:
    # basic_auth: {username: default, password_file: /etc/prometheus/pyraft-password}

  # If you keep an archive, with `pyraft-fast backup --follow --http :8019`:
  # - job_name: archive
  #   static_configs:
  #     - targets: ["127.0.0.1:8019"]

rule_files: [alerts.yml]
