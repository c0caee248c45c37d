# NOT YET RUN on GitHub: this file has only been checked with actionlint (`cargo xtask packages`).
#
# Publishes a tag such as v1.2.3. CONTRIBUTING.md lists what must be set up once.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask packages --deep --tag "$GITHUB_REF_NAME"
      - run: cargo xtask ci-checks targets
      - run: cargo xtask supply
      - run: cargo xtask sbom
      - uses: actions/upload-artifact@v4
        with:
          name: sbom
          path: dist/*.cdx.json
          if-no-files-found: error

  linux:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo apt-get update && sudo apt-get install --yes redis-server valgrind
      - run: cargo xtask test --all
      - run: cargo xtask dist
      - run: cargo xtask test --dist
      - run: python3 -m venv from-source && from-source/bin/pip install dist/quark_cluster-*.tar.gz && from-source/bin/quark --version
      # Both runners make the source distribution.
      - if: runner.arch != 'X64'
        run: rm dist/quark_cluster-*.tar.gz
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: |
            dist/*.whl
            dist/*.tar.gz
          if-no-files-found: error

  macos:
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: brew install redis
      - run: cargo xtask platform macos-arm64 --profile dist
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/aarch64-apple-darwin/wheels/*.whl
          if-no-files-found: error

  # One job for each place, so that one that fails can be run again alone.
  pypi:
    needs: [packages, linux, macos]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          path: files
          merge-multiple: true
      - run: mkdir dist && cp files/quark_cluster-* dist/
      - uses: pypa/gh-action-pypi-publish@release/v1

  crates:
    needs: [packages, linux, macos]
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v4
      # The job `packages` has built each crate from its package.
      - run: cargo publish --locked --workspace --no-verify
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  github:
    needs: [pypi, crates]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          path: files
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" files/* --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes
        env:
          GH_TOKEN: ${{ github.token }}
