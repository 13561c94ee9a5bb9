name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The steps below select themselves by these strings.
  schedule:
    - cron: "17 5 * * *"
    - cron: "17 12 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.event.schedule }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests require Debian, and root with namespaces, loop devices and /dev/net/tun.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
        - /lib/modules:/lib/modules:ro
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
      # The releases' programs. Only the daily job compiles and saves them.
      - uses: actions/cache/restore@v4
        id: released
        with:
          path: /var/cache/ci/fairpost-released
          key: released-${{ hashFiles('tests/src/release.rs') }}
      # For cargo-deny, Helm and other tools that Debian does not have.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Prepare the container
        run: |
          git config --system --add safe.directory '*'
          rustup component add clippy rustfmt
          apt-get update -qq
      # Docker and the kubelet need cgroups of their own, and a cgroup with processes passes no controllers on.
      - name: Prepare for Docker and Kubernetes
        if: github.event.schedule == '17 5 * * *'
        run: |
          mkdir /sys/fs/cgroup/init
          for pid in $(cat /sys/fs/cgroup/cgroup.procs); do echo $pid >/sys/fs/cgroup/init/cgroup.procs || true; done
          echo +cpu +cpuset +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
          apt-get install -y -qq kmod
          modprobe br_netfilter
      - run: .ci/run
        if: github.event_name != 'schedule'
      - name: Daily, all tests with the RocksDB that releases compile
        if: github.event.schedule == '17 5 * * *'
        run: make --keep-going test test-system
        env:
          ROCKSDB_COMPILE: 1
      # Also after a failed test. A saved cache can't be completed later, so it must have the release that pushes need.
      - name: Daily, look for the latest release's programs
        id: latest
        if: ${{ !cancelled() && github.event.schedule == '17 5 * * *' && steps.released.outputs.cache-hit != 'true' }}
        run: tools/released --cached "$(sed -n 's/^pub const LATEST.*"\(.*\)";/\1/p' tests/src/release.rs)"
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.latest.outcome == 'success' }}
        with:
          path: /var/cache/ci/fairpost-released
          key: ${{ steps.released.outputs.cache-primary-key }}
      - name: Weekly, the long tier, shortened for the limit of six hours
        if: github.event.schedule == '17 12 * * 6'
        run: make test-long
        env:
          FAIRPOST_FUZZ_SECONDS: 15
          FAIRPOST_SIMULATION_SECONDS: 300
          FAIRPOST_FAULT_SECONDS: 600
          FAIRPOST_FAIRNESS_SECONDS: 600
          FAIRPOST_ACCIDENT_SECONDS: 600
          FAIRPOST_ADVERSARY_MINUTES: 10
      - name: Weekly, libFuzzer
        if: ${{ !cancelled() && github.event.schedule == '17 12 * * 6' }}
        run: make fuzz
      - name: Keep the fuzzers' failing inputs
        if: ${{ failure() && github.event.schedule == '17 12 * * 6' }}
        uses: actions/upload-artifact@v4
        with:
          name: findings
          path: |
            target/fuzz/*/*/*-*
            tests/corpus/*/found-*

  # The README's commands as a newcomer runs them: with the current Rust, without root and without caches.
  stable:
    if: github.event.schedule == '17 12 * * 6' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: stable
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal --component clippy,rustfmt --no-self-update
      - run: make demo test
      - run: make lint
        if: ${{ !cancelled() }}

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
        if: ${{ !cancelled() }}
        working-directory: client/verify-page
        run: npm audit --omit=dev
