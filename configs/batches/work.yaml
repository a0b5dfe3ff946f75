version: 1
name: work
description: A worker consumes a message and does not acknowledge it, so the next worker gets the same message.
temp: true

vars:
  # The visibility timeout: how long the first worker has to acknowledge the message.
  time: 1s

steps:
  - name: A producer adds a message
    run: 'publish jobs {resize: "a.png"}'
    expect: { field: result.duplicate, equals: false }
    capture: { id: result.id }

  - name: A worker consumes it, which hides it from the other workers
    run: consume jobs --visibility ${time}
    expect: { field: result.0.deliveries, equals: 1 }
    capture: { first: result.0.receipt }
  - run: consume jobs
    expect: { equals: [] }

  - name: The visibility timeout expires, and the next worker gets it
    run: consume jobs --wait 10s --visibility 1h
    expect:
      all:
        - { field: result.0.id, equals: "${id}" }
        - { field: result.0.body.resize, equals: a.png }
        - { field: result.0.deliveries, equals: 2 }
        - { field: result.0.failures, equals: 1 }
    capture: { second: result.0.receipt }

  - name: The first worker's late acknowledgement is rejected
    run: ack ${first}
    expect: { error: STALE_RECEIPT }

  - name: The second worker's acknowledgement deletes the message
    run: ack ${second}
    expect: { field: result.0.late, equals: false }
  - run: peek jobs
    expect: { equals: [] }
