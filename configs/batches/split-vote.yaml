version: 1
description: Two followers time out together and each votes for itself, so their term gets no leader.
# No timer fires during a step, and with one shard the cluster does not move leaders to balance them.
temp: { nodes: 3, shards: 1, election_ms: 1m }

steps:
  - focus s0
  - name: n1 leads, and n2 and n3 have the same log
    run: transfer n1
    within: 20s
  - { run: node n2, expect: { field: result.lag, equals: 0 }, within: 10s, capture: { term: result.term } }
  - { run: node n3, expect: { field: result.lag, equals: 0 }, within: 10s }

  - name: n1 freezes; n2 and n3 time out together and vote for themselves
    run: pause n1
  # The partition holds both pre-vote requests until `heal`. A link keeps the order of its messages, so each node then
  # grants the other's pre-vote, and becomes a candidate before the other's vote request arrives.
  - partition n2 | n3
  - timeout n2 n3
  - heal n2
  - run: nodes
    expect:
      all:
        - { field: result.n2.role, equals: candidate }
        - { field: result.n3.role, equals: candidate }
    within: 10s
    capture: { split: result.n2.term }
  - run: node n3
    expect:
      all:
        - { field: result.term, equals: "${split}" }
        - { field: result.term, above: "${term}" }
  - run: groups s0
    expect:
      all:
        - { field: result.s0.leader, empty: true }
        - { field: result.s0.term, equals: "${split}" }

  # A candidate ignores pre-vote requests while its own vote is open, so n3 must give up first. If you wait for over a
  # minute before this step, the real timeouts end first, and n3 can be the winner.
  - name: Neither has a majority. They time out in turn, and one of them wins
    run: timeout n3
  - run: timeout n2
    expect: { field: result.n2.reason, match: /won|leader/ }
    within: 20s
  - run: groups s0
    expect:
      all:
        - { field: result.s0.leader, in: [n2, n3] }
        - { field: result.s0.term, above: "${split}" }
    within: 20s

  - name: n1 wakes up, sees the higher term, and becomes a follower
    run: resume n1
  - { run: node n1, expect: { field: result.role, equals: follower }, within: 20s }
