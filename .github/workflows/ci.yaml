# All suites of .ci/run as parallel jobs. This workflow is checked with actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26 }
      - id: list
        shell: bash
        run: |
          suites=$(node test/tools/suites/main.ts --release --list | jq -Rnc '[inputs]')
          echo "suites=$suites" >>"$GITHUB_OUTPUT"

  # Suites use Debian's packages, and make network namespaces and mounts.
  suite:
    name: ${{ matrix.suite }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
        # It has its own job, because kind needs the runner's Docker.
        exclude: [{ suite: kubernetes }]
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        with: { init-shell: none }
      # Debian's Python and GCC are too old. The sysroot must not be newer than the container's glibc.
      - run: |
          micromamba create -y -q -p /opt/languages -c conda-forge "python=$(cat .python-version)" gcc=16 sysroot_linux-64=2.34
          echo /opt/languages/bin >>"$GITHUB_PATH"
      - uses: actions/setup-go@v7
        if: startsWith(matrix.suite, 'rocketmq')
        with: { go-version: '1.27', cache-dependency-path: test/external/*/go/go.sum }
      - uses: actions/setup-java@v6
        if: startsWith(matrix.suite, 'rocketmq')
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        if: startsWith(matrix.suite, 'rocketmq')
        with: { maven-version: 3.10.3 }
      - run: .ci/run ${{ matrix.suite }}

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26, cache: npm }
      - uses: azure/setup-helm@v5
        with: { version: v4.2.0 }
      - uses: helm/kind-action@v1
        with: { install_only: true }
      - run: test/external/k8s/kind.sh

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26 }
      # The libraries that the build bundles, such as AWS's SDK, are development dependencies.
      - run: npm audit --include=dev
