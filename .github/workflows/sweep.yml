# The nightly sweep of fresh seeds: one build, shards through ci/soak, one merged report.
name: sweep

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      scale:
        description: Factor on the numbers of seeds
        default: "1"
      first:
        description: First seed (random if empty)
        default: ""

permissions:
  contents: read

env:
  # The length of the matrix below.
  SHARDS: 8
  SCALE: ${{ inputs.scale || '1' }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-bookworm
    outputs:
      first: ${{ steps.seed.outputs.first }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Choose the first seed
        id: seed
        shell: bash
        env:
          FIRST: ${{ inputs.first }}
        run: |
          [[ "$FIRST" =~ ^[0-9]*$ ]] || { echo "the first seed must be a number"; exit 2; }
          echo "first=${FIRST:-$(shuf -i 1000000000-999999999999 -n 1)}" >> "$GITHUB_OUTPUT"
      - run: ci/special sweep
      - uses: actions/upload-artifact@v4
        with:
          name: simulator
          path: target/special-sweep/release/flurm-sim
          if-no-files-found: error
          retention-days: 7

  shard:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: simulator
      - name: Run the shard
        # Leaves time for the uploads.
        timeout-minutes: 225
        env:
          FIRST: ${{ needs.build.outputs.first }}
          SHARD: ${{ matrix.shard }}
        run: |
          chmod +x flurm-sim
          ci/soak --sweep --simulator flurm-sim --dir soak --scale "$SCALE" --first "$FIRST" \
            --shard "$SHARD/$SHARDS"
      - name: Upload the reports
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: reports-${{ matrix.shard }}
          path: |
            soak/*.json
            soak/*.exit
            soak/*.log
          overwrite: true
          retention-days: 14
      - name: Upload the shrunk failures and their replay commands
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures-${{ matrix.shard }}
          path: soak/failures
          if-no-files-found: ignore
          overwrite: true

  merge:
    needs: [build, shard]
    if: ${{ !cancelled() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: simulator
      - uses: actions/download-artifact@v4
        with:
          pattern: reports-*
          merge-multiple: true
          path: soak
      - name: Merge the reports
        env:
          FIRST: ${{ needs.build.outputs.first }}
        run: |
          chmod +x flurm-sim
          status=0
          ci/soak --merge "$SHARDS" --simulator flurm-sim --dir soak --scale "$SCALE" \
            --first "$FIRST" || status=$?
          {
            echo "Commit $GITHUB_SHA, first seed $FIRST, exit status $status"
            echo
            tail -n 1000 soak/summary.txt | sed 's/^/    /'
          } >> "$GITHUB_STEP_SUMMARY"
          exit "$status"
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: merged-report
          path: soak/report.*
          overwrite: true
