# Locks during failures. First, the leader that manages locks is killed while a lock is held: the new leader keeps the
# lock, with the same fencing token, until it is released. Then the holder crashes: the next waiter gets the lock within
# the holder's session TTL plus one second, with a higher token, and the old token is rejected.
version: 1
name: locks
temp: true

vars:
  # Maximum time for the cluster to recover after the leader is killed.
  recovery: 10s
  # Session TTL of the holder that crashes, and the deadline for granting the lock to the next waiter (TTL + 1 s).
  ttl: 2s
  granted: 3s

clients:
  - name: holder
    ttl: ${ttl}
    steps:
      - run: groups c
        within: 20s
        expect: { field: result.c.leader, match: "/^n/" }
        capture: { leader: result.c.leader }
      - run: acquire build
        expect: { field: result.mode, equals: x }
        capture: { token: result.token }
      - barrier: held

      # The lock survives the loss of the leader.
      - run: kill ${leader}
        expect: { field: result.state, equals: killed }
      - run: fence build:${token}
        within: ${recovery}
        expect: { field: result.valid, equals: true }
      - run: groups c
        within: ${recovery}
        expect: { field: result.c.leader, not: "${leader}", match: "/^n/" }
      - run: lock build
        within: ${recovery}
        expect:
          all:
            - { field: result.lastToken, equals: "${token}" }
            - { field: result.holders.length, equals: 1 }
      - run: try build
        as: next
        expect: { error: WOULD_BLOCK }
      - run: release build
        expect: { field: result.held, equals: 0 }
      - run: fence build:${token}
        expect: { field: result.valid, equals: false }
      - run: start ${leader}

      # The holder crashes while another client is waiting for the lock.
      - run: acquire build
        expect: { field: result.token, above: "${token}" }
        capture: { last: result.token }
      - barrier: again
      - run: lock build
        within: ${recovery}
        expect: { field: result.queue.length, equals: 1 }
      - vanish: holder
      - run: lock build
        within: ${granted}
        expect: { field: result.holders.0.client, match: "/next$/" }
      - barrier: dead
      - run: fence build:${last}
        expect: { field: result.valid, equals: false }
      # The old token is rejected, because the queue's Raft group has seen the next holder's higher token.
      - run: size --fence build:${last}
        expect: { error: FENCED }

  - name: next
    steps:
      - run: size
      - barrier: held
      - barrier: again
      - run: acquire build --wait 20s
        expect: { field: result.mode, equals: x }
        capture: { token: result.token }
      - run: size --fence build:${token}
      - barrier: dead
