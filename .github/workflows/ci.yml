name: CI

on:
  push:
    branches: [main]
  pull_request:
  # For new advisories, and for the system tests that .ci/run leaves out.
  schedule:
    - cron: "17 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The tests require Debian, and root with namespaces, loop devices and /dev/net/tun.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
    env:
      XDG_CACHE_HOME: /var/cache/ci
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests compile released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: /var/cache/ci
          key: ci-${{ hashFiles('Cargo.lock', 'tools/setup') }}
          restore-keys: ci-
      # For cargo-deny, Helm and other tools that Debian does not have.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Prepare the container
        run: |
          git config --system --add safe.directory '*'
          rustup component add clippy rustfmt
          apt-get update -qq
      - run: .ci/run
        if: github.event_name != 'schedule'
      - run: make test-system
        if: github.event_name == 'schedule'

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make advisories
      - name: Audit the packages bundled in the verification page
        working-directory: client/verify-page
        run: npm audit --omit=dev
