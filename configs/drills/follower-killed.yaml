# Kills and restarts a node that is a follower for the queue and for locks. Clients should barely be affected.
version: 1
temp: true
steps:
  # Make n1 the leader for the queue and for locks. Each transfer is retried until it reports ALREADY.
  - run: transfer n1 --group drill
    expect: { error: ALREADY }
    within: 10s
  - run: transfer n1 --group c
    expect: { error: ALREADY }
    within: 10s
  - kill n2
  - sleep: 3s
  - start n2
  - run: node n2
    expect: { field: result.state, equals: up }
    within: 10s
