# The gateway of configs/docker-compose.yml. It runs only with --profile gateway, and no alert reports it as down.
- labels: { cluster: concord }
  targets: ["gateway:7180"]
