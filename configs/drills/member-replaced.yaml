# Kills a node permanently and replaces it with a new one.
version: 1
temp: true
steps:
  - kill follower
  - add
  - remove follower --force --yes
