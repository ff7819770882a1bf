name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  ci:
    if: github.event_name != 'schedule'
    uses: ./.github/workflows/suite.yml
    with:
      target: ci

  parts:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: actions/setup-go@v5.5.0
        with:
          go-version: "1.26"
          cache: false
      - id: list
        shell: bash # with pipefail
        run: |
          names=$(scripts/test-jobs.sh list | jq -Rnc '[inputs | split(" ")[0]] | unique')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  test-all:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    uses: ./.github/workflows/suite.yml
    with:
      target: test-all
      part: ${{ matrix.part }}

  # test-kubernetes is missing because it needs cgroup v1, which hosted runners lack. test-kernels
  # includes the tests of test-systemd.
  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        target: [test-packages, test-stores, test-kernels]
    uses: ./.github/workflows/suite.yml
    with:
      target: ${{ matrix.target }}
