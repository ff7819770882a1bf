name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  test:
    strategy:
      matrix:
        target: [ci, test-packages]
    uses: ./.github/workflows/suite.yml
    with:
      target: ${{ matrix.target }}

  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: actions/setup-go@v5.5.0
        with:
          go-version: "1.26"
          cache: false
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
