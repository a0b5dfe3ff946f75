# Simulates a power failure on all nodes at the same time, which loses all unsynced writes. Only writes that are on disk
# on a majority survive, so the drill writes its key with quorum durability.
version: 1
temp: true
faults: hold-writes
drill: { outage: 20s, durability: quorum }
clients:
  - name: n1
    steps: &cut
      - barrier: dark
      - kill ${client}
      - barrier: light
      - start ${client}
      - run: node ${client}
        expect: { field: result.state, equals: up }
        within: 15s
  - name: n2
    steps: *cut
  - name: n3
    steps: *cut
