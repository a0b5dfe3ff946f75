# Kills the node whose cache has the newest value of the key, before that value reaches the Raft log.
version: 1
temp: true
steps:
  - run: line drill
    expect: { field: result.owner, match: "/^n/" }
    within: 10s
    capture: { owner: result.owner }
  - kill ${owner}
  - run: line drill
    expect: { field: result.owner, not: "${owner}", match: "/^n/" }
    within: 15s
  - sleep: 2s
  - start ${owner}
  - run: node ${owner}
    expect: { field: result.state, equals: up }
    within: 10s
