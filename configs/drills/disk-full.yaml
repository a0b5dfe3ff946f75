# Fills the disk of the leader for the queue and for locks. Nodes with free space take over until the fault is healed.
version: 1
temp: true
drill: { size: 20000 }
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
  - fill ${leader}
  - run: groups drill
    expect: { field: result.0.leader, not: "${leader}", match: "/^n/" }
    within: 60s
  - sleep: 3s
  - heal ${leader}
  - sleep: 3s
