version: 1
description: A node misses entries that the others have compacted, and catches up from a snapshot.
# A node retains half of its log budget for absent members. With one shard, no leader moves to balance the load.
temp: { nodes: 3, shards: 1, log_budget: 1Mi, segment_bytes: 64Ki }

steps:
  - focus s0
  - name: All three nodes have the same log
    run: produce jobs first --timeout 20s
  # Doubles a text until it has 64 KiB.
  - write body "a large message a large message a large message a large message " --timeout 20s
  - { run: read body --timeout 20s, capture: { body: result } }
  - do:
      - write body "${body}${body}" --timeout 20s
      - { run: read body --timeout 20s, capture: { body: result } }
    repeat: 10
  - { run: node n3, expect: { field: result.lag, equals: 0 }, within: 10s }

  - name: n3 stops
    run: stop n3
  - run: groups s0
    expect: { field: result.s0.leader, in: [n1, n2] }
    within: 10s
    capture: { last: result.s0.commit }

  - name: n1 and n2 write 1 MiB, and replace old entries with checkpoints
    run: produce jobs ${body} --timeout 20s
    repeat: 16
  - { run: log 1 --from 1 @n1, expect: { field: result.0.index, above: "${last}" }, within: 20s }
  - { run: log 1 --from 1 @n2, expect: { field: result.0.index, above: "${last}" }, within: 20s }

  - name: n3 starts, and gets a snapshot, because its next entry is gone
    run: start n3
  - { run: metrics snapshots_installed_total @n3, expect: { field: result.0.value, above: 0 }, within: 20s }
  - { run: node n3, expect: { field: result.lag, equals: 0 }, within: 20s }

  - name: n3 can lead, and has all 17 messages
    run: transfer n3
    within: 20s
  - { run: size jobs @n3 --timeout 20s, expect: 17 }
