version: 1
name: deadlock
description: Two clients wait for each other's lock. The cluster finds the cycle, and refuses the wait that closes it.
temp: true

clients:
  - name: alice
    steps:
      - focus c
      - { name: alice acquires the lock left, run: acquire left }
      - barrier: alice holds left
      - barrier: bob holds right
      - name: alice asks for the lock right, and must wait for bob
        run: acquire right --wait 1h
        expect: { field: result.mode, equals: x }

  - name: bob
    steps:
      - barrier: alice holds left
      - { name: bob acquires the lock right, run: acquire right }
      - barrier: bob holds right
      - name: bob asks for left, which would close a cycle, so he is refused
        do:
          - { run: lock right, within: 20s, expect: { field: result.queue.length, equals: 1 } }
          - { run: acquire left, expect: { error: DEADLOCK } }
      - { name: 'bob releases right, and alice gets it', run: release right }
