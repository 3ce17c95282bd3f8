# The merge gate: ci/test, as root on Debian 12.
name: gate

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.95-bookworm
      # The tests create cgroups, namespaces and mounts, and need an init that reaps their daemons.
      options: --privileged --cgroupns=host --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # ci/actionlint installs its linter with Go.
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - name: Prepare the toolchain
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add rustfmt clippy
      - run: ci/test
      - name: Upload the stage logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: gate-logs
          path: target/ci-logs
          retention-days: 14
