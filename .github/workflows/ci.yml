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

jobs:
  # Without the setup action and without root, as a newcomer runs it.
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo xtask test

  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The stage `released-programs` reads the released commit.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          stage: gate
      - run: sudo -E env "PATH=$PATH" cargo xtask gate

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
