# Simulates a power failure on all nodes at the same time, which loses all unsynced writes. Only writes that are on disk
# on a majority survive, so the drill writes its key with quorum durability.
version: 1
temp: true
faults: hold-writes
drill: { outage: 20s, durability: quorum }
steps:
  - sleep: 1s
  - kill all
  - start all
