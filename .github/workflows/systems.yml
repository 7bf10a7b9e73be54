# Runs the quick tests on real Windows, macOS and Arm. A release doesn't wait for them.
name: systems
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  quick:
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2025, macos-26, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - if: runner.os == 'macOS'
        run: brew install protobuf
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - run: cargo test --locked --no-fail-fast --workspace --lib --test portable
      # On Windows, tests/portable has these.
      - if: runner.os == 'Linux'
        run: "cargo test --locked --test it releases::data::"
