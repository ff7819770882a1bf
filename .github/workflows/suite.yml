name: Suite

on:
  workflow_call:
    inputs:
      target:
        description: The make target to run
        type: string
        required: true
      part:
        description: The part of test-all to run
        type: string
        default: ""

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests install Debian packages, mount file systems and attach loop devices as root.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/scratch
    env:
      TMPDIR: /scratch # a real disk, not the container's overlay file system
      TARGET: ${{ inputs.target }}
      PART: ${{ inputs.part }}
    steps:
      - uses: actions/checkout@v4.2.2
        with:
          fetch-depth: 0 # the compatibility tests build the released commits
      - uses: ./.github/actions/toolchains
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make "$TARGET"
