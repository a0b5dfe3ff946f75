# Kills the node whose cache has the newest value of the key, before that value reaches the Raft log.
version: 1
temp: true
drill: { durability: memory }
steps:
  - kill owner
  - sleep: 5s
  - start owner
