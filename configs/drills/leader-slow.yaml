# Delays the leader's messages by 200 ms, which causes no election. The cluster must find that the node is slow, and
# move its leaderships to other nodes. The delay ends with the drill.
version: 1
temp: true
steps:
  - { run: transfer leader --all, within: 60s } # the same node then leads the locks
  - { run: slow leader 200ms, capture: { node: result.faults.0.node } }
  - run: node ${node}
    expect: { all: [{ field: result.avoided.slow.tail_ms, above: 100 }, { field: result.leads, equals: 0 }] }
    within: 60s
  - sleep: 2s
