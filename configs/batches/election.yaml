version: 1
description: A follower loses its pre-vote while the leader is heard, and wins once the leader is silent.
# No timer fires during a step, and with one shard the cluster does not move leaders to balance them.
temp: { nodes: 3, shards: 1, election_ms: 1m }

steps:
  - focus s0
  - name: n1 leads, and sends heartbeats to n2 and n3
    run: transfer n1
    within: 20s
  # Sessions are in the coordination group, which must keep its leader while n1 is paused.
  - { run: transfer n3 --group c, within: 20s }
  - { run: node n2, expect: { field: result.lag, equals: 0 }, within: 10s, capture: { term: result.term } }
  - { run: node n3, expect: { field: result.lag, equals: 0 }, within: 10s }

  - name: n2 times out, but n1 and n3 refuse it, because they have a leader
    run: timeout n2
    expect: { field: result.n2.reason, match: /refused \(still has a leader\)/ }
    within: 10s
  - run: groups s0
    expect:
      all:
        - { field: result.s0.leader, equals: n1 }
        - { field: result.s0.term, equals: "${term}" }
    within: 10s

  - name: n1 replicates a message, and n2 follows it again
    run: produce jobs hello --timeout 20s
  - run: nodes
    expect:
      all:
        - { field: result.n2.role, equals: follower }
        - { field: result.n2.lag, equals: 0 }
        - { field: result.n3.lag, equals: 0 }
    within: 10s

  - name: n1 freezes and n3 times out, but n2 still trusts n1
    run: pause n1
  - { run: timeout n3, expect: { field: result.n3.outcome, not: won } }

  # If you wait for over a minute before this step, the real timeouts end first, and n3 can be the winner.
  - name: n2 times out too, and wins the next term with the vote of n3
    run: timeout n2
  - run: groups s0
    expect:
      all:
        - { field: result.s0.leader, in: [n2, n3] }
        - { field: result.s0.term, above: "${term}" }
    within: 10s

  - name: n1 wakes up, sees the higher term, and becomes a follower
    run: resume n1
  - run: node n1
    expect:
      all:
        - { field: result.role, equals: follower }
        - { field: result.term, above: "${term}" }
    within: 10s
