# Partitions the leader from the other nodes, while clients can still reach all nodes. The majority elects a new leader,
# and the old leader must not serve stale data. The partition heals when the drill ends.
version: 1
temp: true
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - partition leader
  - sleep: 5s
