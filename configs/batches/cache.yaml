# Cache coherence: two nodes read and write the same key, and neither returns a stale value. After each step, `line`
# shows the state of the key on each node: M (modified: not yet in the Raft log), E (exclusive: the only copy),
# S (shared: one of several copies) or I (invalid: the next read fetches the key again).
version: 1
name: cache
temp: true

steps:
  # The caches have just started. Wait until n1 has a backup replica for its `memory` writes.
  - run: cache @n1
    within: 10s
    expect: { field: result.0.backup, match: "/^n[23]$/" }

  # n1 writes with `memory` durability. The value is in memory on n1 and on its backup replica.
  - write city Balikpapan --durability memory @n1
  - run: line city
    expect: { field: result.states, equals: { n1: M } }

  # A few seconds later, n1 flushes the value to the Raft log, and keeps the only copy.
  - run: line city
    within: 30s
    expect: { field: result.states, equals: { n1: E } }

  # n1 reads its own copy: a cache hit.
  - run: read city --full @n1
    expect:
      all:
        - { field: result.value, equals: Balikpapan }
        - { field: result.source, equals: hit }

  # n2 has no copy: the read misses, and both nodes end up with a shared copy.
  - run: read city --full @n2
    expect:
      all:
        - { field: result.value, equals: Balikpapan }
        - { field: result.source, equals: miss }
  - run: line city
    expect: { field: result.states, equals: { n1: S, n2: S } }

  # n1 writes again, which invalidates the copy on n2.
  - write city Samarinda --durability memory @n1
  - run: line city
    expect: { field: result.states, equals: { n1: M, n2: I } }

  # n2 reads again and gets the new value.
  - run: read city --full @n2
    expect:
      all:
        - { field: result.value, equals: Samarinda }
        - { field: result.source, equals: miss }
  - run: line city
    expect: { field: result.states, equals: { n1: S, n2: S } }

  # Check the statistics: one hit on n1; two misses and one invalidation on n2.
  - run: cache @n1
    expect:
      all:
        - { field: result.0.hits, equals: 1 }
        - { field: result.0.invalidations, equals: 0 }
  - run: cache @n2
    expect:
      all:
        - { field: result.0.hits, equals: 0 }
        - { field: result.0.misses, equals: 2 }
        - { field: result.0.invalidations, equals: 1 }

  # A write with the default durability is in the Raft log when it is acknowledged, so its state is never M.
  - run: write city Bontang
    expect: { field: result.state, equals: E }
