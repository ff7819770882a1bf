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

  # test-kubernetes is missing because it needs cgroup v1, which hosted runners lack. test-kernels
  # includes the tests of test-systemd.
  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-packages, test-stores, test-kernels]
    uses: ./.github/workflows/suite.yml
    with:
      target: ${{ matrix.target }}
