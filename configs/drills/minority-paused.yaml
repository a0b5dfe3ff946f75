# Pauses the leader (one node of three) for longer than the election timeout, then resumes it.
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
  - pause n1
  - run: groups drill
    expect: { field: result.0.leader, match: "/^n[23]/" }
    within: 10s
  - sleep: 3s
finally:
  - resume n1
  - run: node n1
    expect:
      all:
        - { field: result.state, equals: up }
        - { field: result.lag, equals: 0 }
    within: 10s
