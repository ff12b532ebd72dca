name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo build --release
      - uses: actions/upload-artifact@v4
        with:
          name: ottla
          path: target/release/ottla

  stage:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        stage: [sim-long, it-long, tiered-faults, stores, upgrade, deployment, librdkafka, librdkafka-groups, chaos-long, kafka-long, kafka-releases, tutorials, console-pages, tools, clients, registry-connect, franz-go, mutants, reproducible, features, packages, benchmarks, fuzz, deny]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # The stages test the binary of the build job.
      OTTLA_PREBUILT: release
    steps:
      - uses: actions/checkout@v4
        with:
          # Some stages clone this repository or compare it with earlier commits.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          stage: ${{ matrix.stage }}
      - uses: actions/download-artifact@v4
        with:
          name: ottla
          path: target/release
      - run: chmod +x target/release/ottla
      # These stages mount file systems or create network namespaces, which needs root.
      - if: contains(fromJSON('["it-long", "stores", "deployment", "tutorials", "chaos-long", "features"]'), matrix.stage)
        run: echo "AS_ROOT=true" >> "$GITHUB_ENV"
      - run: ${AS_ROOT:+sudo -E env "PATH=$PATH"} cargo xtask ci ${{ matrix.stage }}
