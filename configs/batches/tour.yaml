# A tour of the batch file format. Every step passes.
#
#   concord run configs/batches/tour.yaml             print one line per step; exit with 0 if all pass, else 1
#   concord run --check configs/batches/tour.yaml     only validate the file
#   concord run --json configs/batches/tour.yaml      print one JSON object per step, then one with the totals
#   concord run --set jobs=50 configs/batches/tour.yaml

# Version of the file format. Required, so that later releases can read old files correctly.
version: 1

# The name in the report (default: the file name). The description is only documentation.
name: tour
description: Demonstrates the batch file format on a temporary cluster

# The cluster to use. `temp: true` starts a temporary three-node cluster, and `connect: host:port,host:port` uses a
# running one. Without either, the batch uses the same default cluster as other commands. --temp and --connect override
# the file.
temp: { nodes: 3 }

# Variables. Use `${jobs}` in a command, an expectation, a repeat count or a duration, and override it with --set
# jobs=50. Built-in variables: `${i}` is the current repetition (from 1), `${client}` is the client's name, `${index}`
# is the client's copy number (from 1), and `${folder}` is the directory of this file.
vars:
  jobs: 5
  greeting: hello world
  patience: 20s

# Clients run concurrently, each with its own session. A batch with a single client can have top-level `steps` instead.
clients:
  - name: guide
    steps:
      # The simplest step is a command as typed at the prompt. It passes if the command succeeds. YAML requires quotes
      # around a command that contains `: ` or ` #`.
      - enqueue(5)
      - 'enqueue({kind: "mail", to: ["a", "b"]})'

      # With a value in `expect`, the result must equal that value.
      - run: dequeue
        expect: 5

      # A map in `expect` is a set of conditions. To expect an object, put it under `equals`.
      - run: dequeue
        expect:
          equals: { kind: mail, to: [a, b] }

      # Expect no result: the queue is empty.
      - run: dequeue
        expect: { empty: true }

      # A variable is substituted as one value: this enqueues a single string that contains a space.
      - enqueue(${greeting})
      - run: dequeue
        expect: ${greeting}

      # Write bytes with `hex:`, as at the prompt.
      - enqueue hex:00ff
      - run: dequeue
        expect: hex:00ff

      # Text between slashes is a regular expression.
      - enqueue(job-17)
      - run: dequeue
        expect: /^job-\d+$/

      # The command must fail with this error code. `expect: { error: [DEADLINE, TIMEOUT] }` accepts either code.
      - run: session 999999999
        expect: { error: INVALID }

      # `field` selects a part of the reply as --json prints it: result, node, group, term, index, ms or error. In a
      # list, a path segment is an index, or the value in a row's first column. Conditions: equals, not, match, in,
      # above, below.
      - run: groups
        expect: { field: result.s0.replicas.length, equals: 3 }

      # `all` combines conditions. `within` retries the command until they are met or the time expires.
      - run: status
        within: ${patience}
        expect:
          all:
            - { field: result.quorum.up, equals: 3 }
            - { field: result.quorum.needed, above: 1, below: 3 }
            - { field: result.warnings, equals: [] }

      # `capture` stores fields of the reply in variables for this client's later steps.
      - run: groups default
        expect: { field: result.0.leader, match: "/^n[123]$/" }
        within: ${patience}
        capture: { leader: result.0.leader, term: result.0.term }
      - run: enqueue(captured)
        expect: { field: result.queue, equals: default }
        capture: { id: result.id }
      - 'enqueue({id: ${id}, by: ${leader}})'
      - dequeue
      - run: dequeue
        expect:
          equals: { id: "${id}", by: "${leader}" }

      # `repeat` runs a step several times, with a delay of `pace` between runs. The report has one line for all runs.
      - run: enqueue(job-${i})
        repeat: ${jobs}
        pace: 10ms

      # `do` groups steps, so that `repeat` applies to the whole sequence.
      - repeat: ${jobs}
        do:
          - run: dequeue
            expect: job-${i}
          - run: size
            expect: { below: "${jobs}" }

      # `as` runs a step in the session of another client.
      - run: sessions
        as: visitor-1
        expect: { field: result.length, above: 0 }

      # `barrier` waits until every client that uses this barrier has reached it.
      - barrier: opened

      # Process commands such as `kill` work on a temporary cluster and on the local cluster.
      - run: kill ${leader}
        expect: { field: result.state, equals: killed }

      # `within` does not retry a write that may have taken effect. If the outcome is unknown, the step fails with exit
      # code 4.
      - run: groups default
        within: ${patience}
        expect: { field: result.0.leader, match: "/^n[123]$/" }
      - run: enqueue(after-${i})
        repeat: 2
        within: ${patience}
        expect: { field: term, above: "${term}" }
      - barrier: taken

      # `sleep` waits for a fixed time. Prefer `within` or a barrier if there is a condition to wait for.
      - sleep: 20ms
      - barrier: closing
      - run: size
        expect: 2

      # `vanish` disconnects a client abruptly, as if its process were killed. Its session expires after its TTL, and
      # its later steps use a new session.
      - vanish: visitor-1
      - run: sessions
        as: visitor-1
        expect: { field: result.length, above: 2 }

    # `finally` steps run when this client ends, even after a failure or an interruption. Each runs even if another
    # fails.
    finally:
      - run: start ${leader}
      - run: node ${leader}
        within: ${patience}
        expect:
          all:
            - { field: result.state, equals: up }
            - { field: result.lag, equals: 0 }

  # `count` creates copies of a client: visitor-1 and visitor-2. `ttl` is the client's session TTL (default: 10s).
  - name: visitor
    count: 2
    ttl: 30s
    steps:
      - barrier: opened
      # Wait for the messages that the guide enqueues after the failover.
      - run: dequeue --wait ${patience}
        expect: /^after-[12]$/
        capture: { taken: result }
      # Without this barrier, a visitor that is still waiting could dequeue the other visitor's message.
      - barrier: taken
      - enqueue("${client} took ${taken}")
      - barrier: closing
