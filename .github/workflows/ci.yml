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
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The tests install Debian packages, mount file systems and attach loop devices as root.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/scratch
    env:
      TMPDIR: /scratch # a real disk, not the container's overlay file system
    steps:
      - uses: actions/checkout@v4.2.2
        with:
          fetch-depth: 0 # the compatibility tests build the released commits
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
        if: github.event_name != 'schedule'
      - run: make test-all
        if: github.event_name == 'schedule'
