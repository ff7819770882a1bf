name: Toolchains
description: Installs micromamba, and the versions of Java, Maven, Node.js and Python that scripts/packages.sh requires

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2.0.5
      id: toolchains
      with:
        init-shell: none
        environment-name: toolchains
        create-args: openjdk=25 nodejs=26 python=3.14 pip
    - run: echo "$PREFIX/bin" >>"$GITHUB_PATH"
      shell: bash
      env:
        PREFIX: ${{ steps.toolchains.outputs.environment-path }}
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
