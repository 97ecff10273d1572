# The tiers of .ci/run as parallel jobs. This workflow is checked with actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      full:
        description: Run the full forms, as before a release
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  LEDGERMQ_FULL: ${{ inputs.full && '1' || '' }}

jobs:
  checkout-only:
    name: ${{ matrix.tier }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        tier: [everyday, static, integration, simulator]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 24, cache: npm }
      - run: .ci/run ${{ matrix.tier }}

  # These tiers use Debian's packages, and make network namespaces and mounts.
  as-root:
    name: ${{ matrix.tier }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: node:24-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        tier: [system, application, chaos]
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        if: matrix.tier == 'system'
        with: { init-shell: none }
      - run: .ci/run ${{ matrix.tier }}

  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 24, cache: npm }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 17 }
      - uses: actions/setup-go@v6
        with: { go-version: stable, cache-dependency-path: test/external/*/go/go.sum }
      - uses: actions/setup-python@v6
        with: { python-version: '3.11' }
      - run: .ci/run clients

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 24, cache: npm }
      - uses: azure/setup-helm@v5
        with: { version: v4.0.0 }
      - uses: helm/kind-action@v1
        with: { install_only: true }
      - run: test/external/k8s/kind.sh

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 24 }
      - run: npm audit --omit=dev
