# Kills and restarts the leader for the queue and for locks, under load.
version: 1
temp: true
steps:
  - run: groups drill
    expect: { field: result.0.leader, match: "/^n/" }
    within: 10s
    capture: { leader: result.0.leader }
  # Make the same node the leader for locks. The transfer is retried until it reports ALREADY.
  - run: transfer ${leader} --group c
    expect: { error: ALREADY }
    within: 10s
  - sleep: 1s
  - kill ${leader}
  - run: groups drill
    expect: { field: result.0.leader, not: "${leader}", match: "/^n/" }
    within: 10s
  - sleep: 3s
  - start ${leader}
  - run: node ${leader}
    expect: { field: result.state, equals: up }
    within: 10s
