# Redelivery: if a worker consumes a message and does not acknowledge it, the next worker gets the message. A message is
# deleted only when it is acknowledged.
version: 1
name: work
temp: true

vars:
  # Visibility timeout: how long a worker has to acknowledge a message.
  time: 1s

steps:
  - run: 'publish jobs {resize: "a.png"}'
    expect: { field: result.duplicate, equals: false }
    capture: { id: result.id }

  # A worker consumes the message and does not acknowledge it.
  - run: consume jobs --visibility ${time}
    expect: { field: result.0.deliveries, equals: 1 }
    capture: { first: result.0.receipt }
  - run: consume jobs
    expect: { equals: [] }

  # The visibility timeout expires, and the next worker gets the same message.
  - run: consume jobs --wait 10s
    expect:
      all:
        - { field: result.0.id, equals: "${id}" }
        - { field: result.0.body.resize, equals: a.png }
        - { field: result.0.deliveries, equals: 2 }
        - { field: result.0.failures, equals: 1 }
    capture: { second: result.0.receipt }

  # The first worker's late acknowledgement is rejected.
  - run: ack ${first}
    expect: { error: STALE_RECEIPT }

  # The second worker's acknowledgement deletes the message.
  - run: ack ${second}
    expect: { field: result.0.late, equals: false }
  - run: consume jobs
    expect: { equals: [] }
  - run: peek jobs
    expect: { equals: [] }
