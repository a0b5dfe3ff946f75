# Fills the disk of the leader for the queue and for locks. Nodes with free space take over until the drill ends.
version: 1
temp: true
drill: { size: 20000 }
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - fill leader
  - sleep: 5s
