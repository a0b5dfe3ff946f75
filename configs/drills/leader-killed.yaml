# Kills and restarts the leader for the queue and for locks, under load.
version: 1
temp: true
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - kill leader
  - sleep: 4s
  - start leader
