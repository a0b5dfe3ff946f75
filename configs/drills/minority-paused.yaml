# Pauses the leader for longer than the election timeout, then resumes it.
version: 1
temp: true
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - pause leader
  - sleep: 5s
  - resume leader
