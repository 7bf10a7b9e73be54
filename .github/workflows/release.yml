# Tests and packs the program for each tag such as v0.1.2, and attaches the packages to a draft of its release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/linux.yml
    with:
      script: run
  long:
    uses: ./.github/workflows/long.yml
  pack:
    # Only Linux is tested, so the release goes on without the packages for macOS if they fail.
    continue-on-error: ${{ startsWith(matrix.runner, 'macos') }}
    strategy:
      fail-fast: false
      matrix:
        include:
          # The container decides which C library the program needs: that of Debian 12 at most.
          - { runner: ubuntu-24.04, container: "rust:1.100-bookworm", packages: tar deb }
          - { runner: ubuntu-24.04-arm, container: "rust:1.100-bookworm", packages: tar deb }
          - { runner: macos-26-intel, packages: tar }
          - { runner: macos-26, packages: tar }
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    steps:
      - uses: actions/checkout@v7
      - if: matrix.runner == 'macos-26'
        run: brew install protobuf
      - run: rustup toolchain install 1.100.1 --profile minimal --component llvm-tools && rustup default 1.100.1
      - run: .ci/dist ${{ matrix.packages }}
      - name: Check that the program was optimised by a profile
        run: test -s target/guided/profile
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/packages/*
  release:
    needs: [ci, long, pack]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
