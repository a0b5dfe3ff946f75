version: 1
description: A leader that is cut off appends an entry, which the next leader's log overwrites.
# No timer fires during a step, and with one shard the cluster does not move leaders to balance them.
temp: { nodes: 3, shards: 1, election_ms: 1m }

steps:
  - focus s0
  - name: n1 leads, and commits a message on all three nodes
    run: transfer n1
    within: 20s
  # Sessions are in the coordination group, which must keep its leader while n1 is cut off.
  - { run: transfer n3 --group c, within: 20s }
  - produce jobs first --timeout 20s
  - { run: node n2, expect: { field: result.lag, equals: 0 }, within: 10s }
  - { run: node n3, expect: { field: result.lag, equals: 0 }, within: 10s }

  - name: n1 is cut off, and appends a message that it cannot commit
    run: partition n1
  - { run: produce jobs lost @n1 --timeout 1s, expect: { error: [TIMEOUT, DEADLINE] } }
  - run: log 1 @n1
    expect:
      all:
        - { field: result.0.command, match: /lost/ }
        - { field: result.0.on, equals: [n1] }
    within: 10s
    capture: { entry: result.0.index, term: result.0.term }

  - name: n2 and n3 time out, and elect a leader without that message
    run: timeout n3
  - timeout n2
  - run: groups s0
    expect: { field: result.s0.leader, in: [n2, n3] }
    within: 10s
    capture: { new: result.s0.leader }

  - name: The new leader commits another message
    run: produce jobs second @${new} --timeout 20s

  - name: n1 reconnects, discards its entry, and copies the leader's log
    run: heal
  - run: log 1 --from ${entry} @n1
    expect: { field: result.0.term, above: "${term}" }
    within: 20s

  - name: The queue has only the two committed messages
    run: size jobs --timeout 20s
    expect: 2
