# Runs .ci/run for each push and pull request.
name: ci
on:
  push:
    branches: ["**"]
  pull_request:
permissions:
  contents: read
jobs:
  linux:
    uses: ./.github/workflows/linux.yml
    with:
      script: run
  # In place of `.ci/platforms macos`, which needs micromamba.
  macos:
    runs-on: macos-26
    steps:
      - uses: actions/checkout@v7
      - run: brew install protobuf
      - run: cargo check --locked --features lua,sim
