# Prometheus configuration for Concord. The scrape targets are listed in nodes.yml and gateways.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: concord
    file_sd_configs:
      # Prometheus reloads this file whenever it changes.
      - files: [nodes.yml]
  # The alerts take every target of the job `concord` for a node, so HTTP gateways have their own job.
  - job_name: concord-gateway
    file_sd_configs:
      - files: [gateways.yml]
