name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }} # a push must not cancel the nightly run
  cancel-in-progress: true
# The runner is pinned, because the steps take servers from its distribution.
jobs:
  list: # a change gets the steps of ".ci/run", and each night those of ".ci/run all"
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        shell: bash
        run: .ci/run --list ${ALL:+all} | jq -Rnr '"steps=\([inputs])"' >>"$GITHUB_OUTPUT"
        env:
          ALL: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'yes' || '' }}
  step:
    name: ${{ matrix.step }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 130
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the steps api, compat and release need earlier commits
      - uses: actions/setup-go@v7
        with:
          # This selects its toolchain line. Another patch release could change what the fixed seeds do.
          go-version-file: tools/go.mod
          cache: false # its key would be the same for all steps
      - uses: actions/cache@v6
        with:
          path: |
            ~/go/pkg/mod
            ~/.cache/go-build
          key: go-${{ matrix.step }}-${{ hashFiles('**/go.sum') }}
          restore-keys: go-${{ matrix.step }}-
      - name: Install micromamba, which provides the Kubernetes API server, Valkey, MongoDB and Node.js
        if: matrix.step == 'apiserver' || matrix.step == 'external' || matrix.step == 'mongodb' || matrix.step == 'page'
        uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Allow user namespaces, which the simulated Mac needs and Ubuntu restricts
        if: matrix.step == 'mac'
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${{ matrix.step }}
        env:
          # Nobody reads the log of a job that passes. But kube and containers need cgroup v1, which this runner lacks.
          SKIPS: ${{ (matrix.step == 'kube' || matrix.step == 'containers') && 'report' || 'fail' }}
  # This job runs the command of the README, because .ci/run needs Linux. "passed" does not require it,
  # because releases are only verified on Linux.
  laptop:
    name: go test on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [macos-26, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.x"
      - run: go test ./...
  passed: # the one check that a protected branch must require
    needs: step
    if: always()
    runs-on: ubuntu-24.04
    steps:
      - run: test '${{ needs.step.result }}' = success
