name: Prepare the container
description: Adds what the scripts in .ci and tests expect to the Rust image.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        chmod 1777 /tmp
        rustup component add clippy rustfmt
