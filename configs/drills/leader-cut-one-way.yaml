# One-way partition: the leader receives messages from the other nodes, but its own messages to them are dropped.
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
  - partition n1 | n2 n3 --one-way
  - run: groups drill
    expect: { field: result.0.leader, match: "/^n[23]/" }
    within: 10s
  - sleep: 4s
finally:
  - heal
  - run: node n1
    expect:
      all:
        - { field: result.state, equals: up }
        - { field: result.lag, equals: 0 }
    within: 10s
