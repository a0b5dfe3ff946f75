version: 1
name: locks
description: A lock survives a failover. Its holder then loses it, and the fencing token stops that holder's late write.
temp: true

vars:
  # The maximum time for the cluster to recover after the leader is killed.
  recovery: 10s
  # The session TTL of the first holder, and the deadline for granting its lock to the next client (TTL + 1 s).
  ttl: 2s
  granted: 3s

clients:
  - name: alice
    ttl: ${ttl}
    steps:
      - focus c
      - { name: alice acquires the lock and its fencing token, run: acquire build, capture: { old: result.token } }
      - write result alice --fence build:${old}

      - name: The leader dies, but alice keeps the lock and the token
        run: groups c
        within: ${recovery}
        expect: { field: result.c.leader, match: /^n/ }
        capture: { leader: result.c.leader }
      - kill ${leader}
      - { run: 'fence build:${old}', within: '${recovery}', expect: { field: result.valid, equals: true } }
      - { run: try build, as: bob, expect: { error: WOULD_BLOCK } }

      - { name: 'alice vanishes, and her session expires', vanish: alice }
      - { run: 'fence build:${old}', as: bob, within: '${granted}', expect: { field: result.valid, equals: false } }

      - name: bob acquires the lock with a higher token, and writes
        run: acquire build
        as: bob
        expect: { field: result.token, above: '${old}' }
        capture: { new: result.token }
      - { run: 'write result bob --fence build:${new}', as: bob }

      - name: alice returns and writes with her old token, which is rejected
        run: write result alice --fence build:${old}
        expect: { error: FENCED }
      - { run: read result, expect: bob }

  - name: bob
