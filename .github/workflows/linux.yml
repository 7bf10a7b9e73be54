# Runs a script of .ci in a container in which no test skips. The other workflows call it.
name: linux
on:
  workflow_call:
    inputs:
      script:
        type: string
        required: true
      minutes:
        type: number
        default: 90
permissions:
  contents: read
jobs:
  script:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: rust:1.100-bookworm
      # The lab makes network namespaces, mounts file systems, and makes control groups beside its own. Orphans of
      # killed nodes need an init.
      options: --privileged --cgroupns=host --init
    env:
      CARGO_TARGET_DIR: /var/cache/roundtable-ci
    steps:
      - uses: actions/checkout@v7
        with:
          # The tests of upgrades build the released commits.
          fetch-depth: 0
      - uses: actions/cache@v6
        with:
          path: |
            /var/cache/roundtable-ci
            /usr/local/cargo/registry
          key: ci-${{ inputs.script }}-${{ hashFiles('Cargo.lock', 'benches/peers/Cargo.lock', '.ci/*') }}
          restore-keys: |
            ci-${{ inputs.script }}-
            ci-
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      # `.ci/platforms` takes tools for macOS from conda-forge, and the Redis suites take Node.js.
      - if: inputs.script == 'long'
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/${{ inputs.script }}
