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
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          stage: release-${{ matrix.arch }}
      - name: Check that the tag is the workspace's version
        if: github.ref_type == 'tag'
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo xtask dist --static --deb --fixtures
      - name: Add the architecture to the file names that lack it
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          mkdir packages
          cp target/dist/*.deb target/dist/*.whl packages/
          for file in target/dist/*.tgz target/dist/*.jar; do
            name=$(basename "$file")
            cp "$file" "packages/${name%.*}-linux-$ARCH.${name##*.}"
          done
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.arch }}
          path: packages

  publish:
    if: github.ref_type == 'tag'
    needs: build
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
