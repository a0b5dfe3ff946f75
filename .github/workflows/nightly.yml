name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: Rolling upgrade
            run: npm run upgrade -- b0681a1 bb9b011 1c86feaa 9ab543ee ba19ee70 5c185bb0
          - name: Fixed simulator seeds
            run: npm run simulate -- --first 1 --seeds 198 && npm run simulate -- --failed
          - name: Packages
            run: npm run test:packages && npm run test:install
          - name: Minimum Node.js versions
            run: npm run test:versions
          - name: Python client
            run: npm run test:python
          - name: Cache model
            run: npm run test:models
          - name: Mutations
            run: sudo apt-get update && sudo apt-get install --yes redis-server && npm run mutations
          - name: Throughput with a suspended TUI
            run: node dist/test/bench/stopped-terminal.js
          - name: Latency during a flood
            run: node dist/test/bench/flood-latency.js
          - name: Deadlines of locks
            run: npm run soak:locks -- locks --runs 1 && npm run soak:locks -- stuck --holders 100 --hold 300ms
          - name: Deadlines of the bundled batch files
            run: for file in configs/batches/*; do node dist/tui/main.js run "$file" --temp; done
          - name: New simulator seeds
            run: npm run simulate -- --each-work --seeds 100 --first "$FIRST_SEED"
          - name: New differential seeds
            run: npm run differential -- --minutes 20 --first "$FIRST_SEED"
          - name: New seeds of the BullMQ oracle
            run: >-
              sudo apt-get update && sudo apt-get install --yes redis-server &&
              npm run oracle -- --seeds 1000 --first "$FIRST_SEED" &&
              npm run oracle -- --load --seeds 100 --first "$FIRST_SEED"
          - name: New property test seeds
            run: PROPERTY_SEED="$FIRST_SEED" npx mocha 'dist/test/unit/**/*.test.js'
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the commits of earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          # The seeds that the mutations name were chosen with this version.
          node-version: 20
          cache: npm
      - run: npm ci
      - name: Choose seeds that no earlier run has used
        run: echo "FIRST_SEED=$((10000000 + GITHUB_RUN_NUMBER * 100000))" >> "$GITHUB_ENV"
      - run: ${{ matrix.run }}

  kubernetes:
    name: Helm chart
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # The test builds the commit of release 0.3.0.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 22
          cache: npm
      - run: npm ci
      - name: Install Kubernetes and Helm
        run: >-
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/kubernetes" --override-channels --channel conda-forge
          kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd
      # The test needs root to create network namespaces.
      - run: sudo env "PATH=$RUNNER_TEMP/kubernetes/bin:$PATH" npm run test:kubernetes
