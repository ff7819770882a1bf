name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/suite.yml
    with:
      target: ci

  # The scheduled run has tested another commit, so the suite runs again on the tagged one.
  nightly:
    uses: ./.github/workflows/nightly.yml

  publish:
    needs: [ci, nightly]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: actions/setup-go@v5.5.0
        with:
          go-version: "1.27"
          check-latest: true # the Go that govulncheck has checked
          cache: false
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
