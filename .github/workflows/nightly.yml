name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suites:
    name: ${{ matrix.suites }}
    runs-on: ubuntu-latest
    # test/suites/suites.ts has the time limit of each suite.
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        suites:
          - python models timing gateway drills
          - versions packages upgrade
          - machines partitions alerts
          - properties differential oracle moves
          - simulator:draws simulator:fixed
          - simulator:new
          - mutations
          - soak:million soak:capacity soak:backlog soak:sizing soak:disk soak:guests
          - soak:files-expiry
          - soak:locks soak:stuck soak:away soak:power soak:full-disk soak:caches soak:files soak:schedules
          - soak:restarts soak:members soak:files-join soak:backup soak:workers soak:large-jobs
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the commits of earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          cache: npm
      - run: >-
          sudo apt-get update && sudo apt-get install --yes --no-install-recommends
          redis-server prometheus nginx haproxy nftables python3-requests
      - name: Allow user namespaces for simulated machines and small disks
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - run: npm ci
      - run: npm run test:release -- --strict ${{ matrix.suites }}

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
          node-version: 26
          cache: npm
      - run: npm ci
      - name: Install Kubernetes and Helm
        run: >-
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/kubernetes" --override-channels --channel conda-forge
          kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd
      # The test needs root to create network namespaces.
      - run: sudo env "PATH=$RUNNER_TEMP/kubernetes/bin:$PATH" npm run test:release -- --strict kubernetes
