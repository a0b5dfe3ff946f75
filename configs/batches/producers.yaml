# Four producers and two consumers use one queue concurrently. Each message is delivered once.
version: 1
name: producers
temp: true

vars:
  # Number of messages per producer, and per consumer: 4 x 25 = 2 x 50.
  each: 25
  share: 50

clients:
  - name: producer
    count: 4
    steps:
      # Connect first, so that all clients start together at the barrier.
      - size
      - barrier: start
      - run: 'enqueue({from: "${client}", n: ${i}})'
        repeat: ${each}
        expect: { field: result.id, above: 0 }

  - name: consumer
    count: 2
    steps:
      - size
      - barrier: start
      - run: dequeue --wait 20s
        repeat: ${share}
        expect:
          all:
            - { field: result.from, match: "/^producer-[1-4]$/" }
            - { field: result.n, above: 0 }
      - barrier: emptied
      - run: size
        expect: 0
