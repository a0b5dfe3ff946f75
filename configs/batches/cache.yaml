# `line` shows the state of a key on each node: M (modified: not yet in the Raft log), E (exclusive: the only copy),
# S (shared: one of several copies) or I (invalid: the next read fetches the key again).
version: 1
name: cache
description: Two nodes read and write the same key, and neither returns a stale value.
# A long flush interval keeps a line in state M while the scene waits.
temp: { cache_flush_ms: 60s }

steps:
  # The caches have just started. Wait until n1 has a backup replica for its `memory` writes.
  - { run: cache @n1, within: 10s, expect: { field: result.0.backup, match: "/^n[23]$/" } }

  - name: n1 writes the key to memory only, so its line is Modified
    run: write city Balikpapan --durability memory @n1
  - { run: line city, expect: { field: result.states, equals: { n1: M } } }

  - name: n1 flushes the value to the Raft log, and its line becomes Exclusive
    run: cache flush city @n1
  - { run: line city, within: 10s, expect: { field: result.states, equals: { n1: E } } }

  - name: n1 reads its own copy, which is a hit
    run: read city --full @n1
    expect: { all: [{ field: result.value, equals: Balikpapan }, { field: result.source, equals: hit }] }

  - name: n2 misses and fetches the key, so both lines are Shared
    run: read city --full @n2
    expect: { all: [{ field: result.value, equals: Balikpapan }, { field: result.source, equals: miss }] }
  - { run: line city, expect: { field: result.states, equals: { n1: S, n2: S } } }

  - name: n1 writes again, which makes the line on n2 Invalid
    run: write city Samarinda --durability memory @n1
  - { run: line city, expect: { field: result.states, equals: { n1: M, n2: I } } }

  - name: n2 misses again, and gets the new value
    run: read city --full @n2
    expect: { all: [{ field: result.value, equals: Samarinda }, { field: result.source, equals: miss }] }
  - { run: line city, expect: { field: result.states, equals: { n1: S, n2: S } } }
  - run: cache
    expect:
      all:
        - { field: result.n1.hits, equals: 1 }
        - { field: result.n1.invalidations, equals: 0 }
        - { field: result.n2.hits, equals: 0 }
        - { field: result.n2.misses, equals: 2 }
        - { field: result.n2.invalidations, equals: 1 }

  - name: A write with the default durability is in the Raft log, never Modified
    run: write city Bontang
    expect: { field: result.state, equals: E }
