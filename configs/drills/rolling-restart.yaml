# Restarts every node, as in a rolling upgrade: each node catches up before the next one stops.
version: 1
temp: true
steps:
  - restart all
