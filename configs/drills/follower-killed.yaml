# Kills and restarts a node that is a follower for the queue and for locks. Clients should barely be affected.
version: 1
temp: true
steps:
  - kill follower
  - sleep: 3s
  - start follower
