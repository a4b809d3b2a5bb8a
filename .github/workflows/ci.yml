name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  list: # .ci/run has the only list of steps
    runs-on: ubuntu-latest
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        shell: bash
        run: .ci/run --list | jq -Rnr '"steps=\([inputs])"' >>"$GITHUB_OUTPUT"
  step:
    name: ${{ matrix.step }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-latest
    timeout-minutes: 50
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the step compat builds earlier commits
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26.x"
          cache: false # its key would be the same for all steps
      - uses: actions/cache@v4
        with:
          path: |
            ~/go/pkg/mod
            ~/.cache/go-build
          key: go-${{ matrix.step }}-${{ hashFiles('**/go.sum') }}
          restore-keys: go-${{ matrix.step }}-
      - run: .ci/run ${{ matrix.step }}
  passed: # the one check that a protected branch must require
    needs: step
    if: always()
    runs-on: ubuntu-latest
    steps:
      - run: test '${{ needs.step.result }}' = success
