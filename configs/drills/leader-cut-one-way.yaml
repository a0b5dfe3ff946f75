# One-way partition until the drill ends: the leader receives messages from the other nodes, but its own are dropped.
version: 1
temp: true
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - partition leader --one-way
  - sleep: 5s
