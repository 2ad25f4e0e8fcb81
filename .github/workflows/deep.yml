# Runs all deep suites every week. docs/testing.md describes them.
name: Deep suites

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The suite `deep-upgrade` builds the last release.
          fetch-depth: 0

      # The suites get Gitea, Traefik and their S3 server with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/micromamba
          init-shell: none

      # The image has no Node.js, and Debian's is too old for the console.
      - uses: actions/setup-node@v6
        with:
          node-version-file: src/console/web/package.json
          package-manager-cache: false

      # The container is that of ci.yml, which explains its options.
      - name: Run a part of the deep suites on Debian 12
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          docker run --rm --init --privileged --cgroupns host --env CI=true --env SHARD \
            --volume "$PWD:/fizz-checkout" --workdir /fizz-checkout \
            --volume /lib/modules:/lib/modules:ro --volume /tmp --volume /var \
            --volume "$RUNNER_TEMP/micromamba:/usr/local/bin/micromamba:ro" \
            --volume "$(dirname "$(dirname "$(command -v node)")"):/root/.nvm/versions/node/current:ro" \
            "rust:$version-bookworm" \
            sh -ec 'git config --global safe.directory "$PWD"; rustup component add clippy; tests/run.sh --deep --shard "$SHARD"'
