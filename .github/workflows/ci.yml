# NOT YET RUN on GitHub: this file has only been checked with actionlint (`cargo xtask packages`).
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # It takes less than an hour on two slow cores.
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The test of an update builds the released commit.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      # As root, it installs its tools and can make network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: brew install redis
      - run: cargo xtask platform macos-arm64
      - run: cargo xtask demo

  pythons:
    strategy:
      fail-fast: false
      matrix:
        platform: [python3.14, free-threaded]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask platform ${{ matrix.platform }}
