# Scrape targets: the --listen address of each HTTP gateway. For a gateway with --cert, add the label `__scheme__: https`.
- labels: { cluster: local }
  targets: ["127.0.0.1:7180"]
