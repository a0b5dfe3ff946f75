version: 1
description: A new node replaces a member through joint consensus, and no message is lost.
# With one shard, the cluster does not move leaders to balance them.
temp: { nodes: 3, shards: 1 }

steps:
  - focus c
  - name: n1, n2 and n3 vote, and a queue holds a message
    run: produce jobs hello --timeout 20s
  - { run: groups c, expect: { field: result.c.replicas, equals: [n1, n2, n3] } }

  - name: n4 joins as a learner, which copies the log but has no vote
    run: add n4
  - { run: groups c, expect: { field: result.c.learners, equals: [n4] }, within: 20s }

  - name: n3 leaves, and n4 gets its vote through joint consensus
    run: remove n3 --yes
  - { run: groups c, expect: { field: result.c.replicas, equals: [n1, n2, n4] }, within: 20s }

  - name: n2 stops, and n1 and n4 are a majority that keeps the message
    run: stop n2
  - { run: size jobs --timeout 20s, expect: 1 }
