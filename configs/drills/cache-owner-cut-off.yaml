# Partitions the node whose cache owns the key, while clients still read from it. Once its lease has ended, another node
# accepts writes, so the isolated cache must not serve its copy. The partition heals when the drill ends.
version: 1
temp: true
drill: { durability: memory }
steps:
  - partition owner
  - sleep: 8s
