# Kills a node permanently and replaces it with a new one.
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
  - kill n3
  - run: add n4
    expect: { field: result.state, equals: member }
  - run: remove n3 --force --yes
    expect: { field: result.state, equals: removed }
  - run: nodes
    expect: { field: result.length, equals: 3 }
    within: 10s
