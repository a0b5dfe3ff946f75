# Prometheus configuration for Concord. The scrape targets are listed in nodes.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: concord
    file_sd_configs:
      # Prometheus reloads this file whenever it changes.
      - files: [nodes.yml]
