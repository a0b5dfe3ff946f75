name: Test

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.ref != 'refs/heads/main' }}

jobs:
  test:
    name: ${{ matrix.tier }}, Node.js ${{ matrix.node }}, ${{ matrix.os }}
    # A branch of this repository is already tested on push.
    if: github.event_name == 'push' || github.event.pull_request.head.repo.full_name != github.repository
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        tier: [ci, full]
        os: [ubuntu-latest]
        node: [26]
        include:
          - { tier: ci, os: macos-latest, node: 26 }
          - { tier: full, os: macos-latest, node: 26 }
    steps:
      - uses: actions/checkout@v4
        with:
          # A test looks up the commits that the manual cites.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - name: Install Redis and PostgreSQL for the BullMQ oracle and comparison
        if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes redis-server postgresql
      - name: Allow user namespaces for the runbook test
        if: runner.os == 'Linux'
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - if: matrix.tier == 'ci'
        run: .ci/run
      - if: matrix.tier == 'full'
        run: npm ci && npm run test:full
