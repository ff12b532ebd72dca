name: release

on:
  push:
    tags: ["v*"]
  # A manual run builds the packages without creating a release.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: x86_64 }
          - { runner: ubuntu-24.04-arm, arch: aarch64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          stage: release-${{ matrix.arch }}
      - name: Check that the tag is the workspace's version
        if: github.ref_type == 'tag'
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo xtask dist --pgo --static --deb --rpm --fixtures
      - name: Add the architecture to the file names that lack it
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          mkdir packages
          cp target/dist/*.deb target/dist/*.rpm target/dist/*.whl target/dist/*.profdata packages/
          for file in target/dist/*.tgz target/dist/*.jar; do
            name=$(basename "$file")
            cp "$file" "packages/${name%.*}-linux-$ARCH.${name##*.}"
          done
      - name: Build the images, start the Compose file, and save the images for `docker load`
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          set -o pipefail
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          docker build --tag "ottla:$version" --file packaging/container/Dockerfile target/dist
          docker build --tag "ottla-strimzi:$version" --file packaging/strimzi/Dockerfile target/dist
          export OTTLA_IMAGE="ottla:$version" COMPOSE_FILE=packaging/compose.yaml
          docker compose up --wait
          seq 1000 | target/dist/ottla/bin/ottla produce -t smoke
          target/dist/ottla/bin/ottla consume -t smoke -e -q | sort -n | diff - <(seq 1000)
          docker compose down --volumes --timeout 20
          for image in ottla ottla-strimzi; do
            docker save "$image:$version" | gzip > "packages/$image-image-$version-linux-$ARCH.tar.gz"
          done
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.arch }}
          path: packages

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: azure/setup-helm@v4
      - name: Package the Helm chart with the workspace's version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          helm lint --strict packaging/helm/ottla
          helm package packaging/helm/ottla --version "$version" --app-version "$version"
          mv "ottla-$version.tgz" "ottla-chart-$version.tgz"
      - uses: actions/upload-artifact@v4
        with:
          name: chart
          path: ottla-chart-*.tgz

  publish:
    if: github.ref_type == 'tag'
    needs: [build, chart]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: packages
          merge-multiple: true
      - name: Create a draft release with this version's section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd packages && sha256sum -- * > ../SHA256SUMS)
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = ($2 == version); next } found' CHANGELOG.md > notes.md
          test -s notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md packages/* SHA256SUMS
