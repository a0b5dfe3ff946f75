# Restarts every node, one at a time, as in a rolling upgrade.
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
  - do:
      - run: restart n${i}
      - run: node n${i}
        expect:
          all:
            - { field: result.state, equals: up }
            - { field: result.lag, equals: 0 }
        within: 15s
      # A node that has stored the whole log may still be applying it.
      - run: health
        expect: { field: result.healthy, equals: true }
        within: 30s
    repeat: 3
