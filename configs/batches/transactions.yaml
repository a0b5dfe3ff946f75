# A transaction stores an order and adds its shipping job together. A second transaction records the shipment and
# acknowledges the job together. All names share the tag {shop}, which keeps them in one shard.
version: 1
name: transactions
temp: true

steps:
  # Version 0 requires that the key does not exist, so the same order cannot be placed twice.
  - run: >-
      transaction {check: [{key: "order:7{shop}", version: 0}], set: [{key: "order:7{shop}", value: "paid"}],
      produce: [{queue: "ship{shop}", body: 7}]}
  - run: >-
      transaction {check: [{key: "order:7{shop}", version: 0}], produce: [{queue: "ship{shop}", body: 7}]}
    expect: { error: CONFLICT }
  - run: size ship{shop}
    expect: { equals: 1 }

  - run: consume ship{shop}
    capture: { receipt: result.0.receipt }
  - run: >-
      transaction {set: [{key: "order:7{shop}", value: "shipped"}], ack: ["${receipt}"]}

  # A watch starts with the current values.
  - run: "watch order: --prefix --n 1"
    expect: { field: result.0.value, equals: shipped }
