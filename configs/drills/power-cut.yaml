# Simulates a power failure on all nodes at the same time, which loses all unsynced writes. With the default
# durability, every acknowledged write is on the disks of a majority, and survives.
version: 1
temp: true
faults: hold-writes
drill: { outage: 20s }
steps:
  - sleep: 1s
  - kill all
  - start all
