name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v5
        with:
          node-version-file: e2e/page/package.json
      - uses: mamba-org/setup-micromamba@v2 # for Kubo, which Debian and Ubuntu lack
      # Tests without root create user namespaces, which Ubuntu restricts.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # The tests' own Kubernetes needs cgroup v1.
      - run: kind create cluster --kubeconfig "$RUNNER_TEMP/kube" && echo "SHEAF_TEST_KUBECONFIG=$RUNNER_TEMP/kube" >> "$GITHUB_ENV"
      - run: ${{ inputs.command || '.ci/run' }}

  portable:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false # tests compare files byte for byte
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: tools/portable-tests
