# Tests and packs the program for each tag such as v0.1.2, and attaches the packages to a draft of its release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
  pack:
    strategy:
      matrix:
        include:
          # The oldest Ubuntu, so that the program runs with the C library of later systems.
          - { runner: ubuntu-22.04, packages: tar deb }
          - { runner: ubuntu-22.04-arm, packages: tar deb }
          - { runner: macos-15-intel, packages: tar }
          - { runner: macos-15, packages: tar }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - if: matrix.runner == 'macos-15'
        run: brew install protobuf
      - run: .ci/dist ${{ matrix.packages }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/packages/*
  release:
    needs: [ci, pack]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
