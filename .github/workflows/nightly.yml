name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_call: # a release waits for these jobs

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: actions/setup-go@v5.5.0
        with:
          go-version: "1.27"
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
  suites:
    strategy:
      fail-fast: false
      matrix:
        target: [test-packages, test-stores, test-kernels]
    uses: ./.github/workflows/suite.yml
    with:
      target: ${{ matrix.target }}

  # A new advisory fails this job without any change of the code, so pull requests do not run it.
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      CGO_ENABLED: "0" # as in the released binary
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: actions/setup-go@v5.5.0
        with:
          go-version: "1.27"
          check-latest: true # as in release.yml, because the standard library is checked too
          cache: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
