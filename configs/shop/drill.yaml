# Runs two copies of the shop through a lost lock, a crash and a failover. Fails if a copy exits by itself.
version: 1
name: shop
temp: true
apps:
  shop:
    run: node app.mjs
    count: 2
    env: { SESSION_TTL_MS: 2000 } # The default of 10 s would only make the drill longer.
steps:
  - focus orders{shop} # `leader` now means the leader of this queue.
  - { name: publishes the first report, run: 'read report{shop}', expect: 'Revenue: 0 cents', within: 30s }

  # Either copy can have the lock, so cut off both.
  - partition shop
  - { name: loses the lock, run: election report, expect: { empty: true }, within: 30s }
  - heal shop
  - { name: regains the lock, run: election report, expect: { field: result.client, match: /^shop-/ }, within: 30s }

  - { run: 'produce orders{shop} {id: ${i}, total: 100}', repeat: 10 }
  - kill shop-1
  - kill leader
  - { name: repeats every order, run: 'produce orders{shop} {id: ${i}, total: 100}', repeat: 10 }
  - { name: finishes every job, run: 'peek orders{shop}', expect: { empty: true }, within: 30s }
  - { name: books each order once, run: 'read revenue{shop}', expect: 1000 }
  - { name: updates the report, run: 'read report{shop}', expect: 'Revenue: 1000 cents', within: 30s }
  - { name: shuts down on SIGTERM, run: stop shop-2 }
