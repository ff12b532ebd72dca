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
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [tidy, lint, unit, sim, it, chaos, wire, config, clients, disk, mixed, docs, fuzz, members, packages, promise, deny]
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
        with:
          # Crates are taken from this repository by its URL, and compared with those of an earlier commit.
          fetch-depth: ${{ (matrix.stage == 'packages' || matrix.stage == 'promise') && '0' || '1' }}
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "17"
      - uses: actions/setup-python@v5
        with:
          python-version: |
            3.11
            3.13
      - uses: actions/setup-node@v4
        with:
          node-version: "20"
      - uses: actions/setup-go@v5
        if: matrix.stage == 'chaos'
        with:
          go-version-file: crates/system-tests/judges/chaos/go.mod
          cache: false
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.m2/repository
          key: ${{ matrix.stage }}-${{ hashFiles('Cargo.lock', 'crates/system-tests/judges/**/pom.xml') }}
      - name: kcat
        if: contains(fromJSON('["clients", "mixed", "docs"]'), matrix.stage)
        run: sudo apt-get update -q && sudo apt-get install -y -q kcat
      - uses: taiki-e/install-action@v2
        if: matrix.stage == 'deny'
        with:
          tool: cargo-deny
      - uses: taiki-e/install-action@v2
        if: matrix.stage == 'promise'
        with:
          tool: cargo-semver-checks
      # A disk that fills up takes the right to mount one; hosts of their own, the right to make namespaces.
      - run: ${{ (matrix.stage == 'it' || matrix.stage == 'chaos' || matrix.stage == 'docs') && 'sudo -E env "PATH=$PATH"' || '' }} cargo xtask ci ${{ matrix.stage }}

  # Apache Kafka's own cases for rights, logins and quotas, and the console's login in a browser.
  security:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "17"
      - uses: actions/setup-node@v4
        with:
          node-version: "20"
      - run: cargo xtask it cases
      - run: cargo xtask it browser

  # The judges of directories and of mixed clusters once more, with the newest Apache Kafka at its own metadata version.
  newer-kafka:
    strategy:
      fail-fast: false
      matrix:
        judge: [disk, mixed]
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    env:
      KAFKA_VERSION: 4.4.0
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "17"
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.m2/repository
          key: ${{ matrix.judge }}-${{ env.KAFKA_VERSION }}-${{ hashFiles('Cargo.lock', 'crates/system-tests/judges/**/pom.xml') }}
      - name: kcat
        if: matrix.judge == 'mixed'
        run: sudo apt-get update -q && sudo apt-get install -y -q kcat
      - run: cargo xtask ci ${{ matrix.judge }}
