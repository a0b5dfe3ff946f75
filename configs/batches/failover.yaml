# Failover: the queue's leader is killed while two clients write continuously. No acknowledged message is lost or
# duplicated, and the next command succeeds within a few seconds.
version: 1
name: failover
temp: true

vars:
  # Number of messages per writer, and in total.
  each: 150
  both: 300
  # Maximum time for the cluster to recover after the leader is killed.
  recovery: 5s

clients:
  # The writers wait for the election and resend unanswered commands automatically. Each command is applied exactly
  # once.
  - name: writer
    count: 2
    steps:
      - barrier: ready
      - run: enqueue("${client} ${i}") --timeout 20s
        repeat: ${each}
        pace: 2ms
      - barrier: written

  - name: breaker
    steps:
      - run: groups default
        expect: { field: result.0.leader, match: "/^n/" }
        within: ${recovery}
        capture: { leader: result.0.leader, term: result.0.term }
      - barrier: ready
      # Wait until the writers have started, so that the leader is killed under load.
      - run: size
        within: 20s
        expect: { above: 20 }
      - run: kill ${leader}
        expect: { field: result.state, equals: killed }
      - run: size
        within: ${recovery}
        expect: { field: term, above: "${term}" }
      - run: groups default
        within: ${recovery}
        expect: { field: result.0.leader, not: "${leader}", match: "/^n/" }
      - barrier: written

      # Every message is in the queue exactly once.
      - run: size
        expect: ${both}
      - run: dequeue
        repeat: ${both}
        expect: '/^writer-[12] \d+$/'
      - run: dequeue
        expect: { empty: true }

      # The killed node catches up after a restart.
      - run: start ${leader}
      - run: node ${leader}
        within: 20s
        expect:
          all:
            - { field: result.state, equals: up }
            - { field: result.lag, equals: 0 }
