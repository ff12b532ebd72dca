name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [mutants, sim-random, reproducible, it-long, tutorials, chaos-long, mixed-long, tools, franz-go, librdkafka]
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          # Some stages clone this repository or compare it with earlier commits.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          stage: ${{ matrix.stage }}
      # These stages mount file systems or create network namespaces, which needs root.
      - if: contains(fromJSON('["it-long", "tutorials", "chaos-long"]'), matrix.stage)
        run: echo "AS_ROOT=true" >> "$GITHUB_ENV"
      - run: ${AS_ROOT:+sudo -E env "PATH=$PATH"} cargo xtask ci ${{ matrix.stage }}
