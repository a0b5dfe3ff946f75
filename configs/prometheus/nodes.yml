# Scrape targets: the `http` address of each node. These are the local cluster's nodes; replace them with yours.
- labels: { cluster: local, node: n1 }
  targets: ["127.0.0.1:17101"]
- labels: { cluster: local, node: n2 }
  targets: ["127.0.0.1:17102"]
- labels: { cluster: local, node: n3 }
  targets: ["127.0.0.1:17103"]
