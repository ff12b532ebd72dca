name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [tidy, unit, sim, lint, it, chaos, wire, disk, mixed, console, rustdoc, features, members, sim-long, fuzz, packages, promise, deny, docs, it-features, it-clusters, console-pages, portable, config, clients, tiered-faults, tiered-kafka, newer-kafka]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # Some stages clone this repository or compare it with earlier commits.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          stage: ${{ matrix.stage }}
      # These stages mount file systems or create network namespaces, which needs root.
      - if: contains(fromJSON('["it", "chaos", "docs", "it-features", "it-clusters", "portable", "tiered-faults"]'), matrix.stage)
        run: echo "AS_ROOT=true" >> "$GITHUB_ENV"
      - run: ${AS_ROOT:+sudo -E env "PATH=$PATH"} cargo xtask ci ${{ matrix.stage }}

  # Developers run `ottla dev` and the test fixtures on laptops.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo test -p ottla-platform -p ottla-log -p ottla-testing -p ottla-local-cluster
      - run: cargo build
      - name: Produce and consume on a three-node cluster
        timeout-minutes: 5
        run: |
          target/debug/ottla dev --ephemeral --ready-file ready &
          until [ -s ready ]; do sleep 1; done
          seq 1000 | target/debug/ottla kafka-console-producer --bootstrap-server localhost:9092 --topic smoke
          target/debug/ottla kafka-console-consumer --bootstrap-server localhost:9092 --topic smoke \
            --from-beginning --max-messages 1000 | sort -n | diff - <(seq 1000)
          kill $!
          wait $!
