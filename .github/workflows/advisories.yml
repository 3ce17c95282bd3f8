# RustSec's advisories for all lock files. New ones appear without a commit, so this runs daily too.
name: advisories

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "23 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  cargo-audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: ${{ runner.temp }}/tools
          key: cargo-audit-${{ hashFiles('ci/advisories') }}
      - run: ci/advisories
        env:
          FLURM_CACHE: ${{ runner.temp }}/tools
