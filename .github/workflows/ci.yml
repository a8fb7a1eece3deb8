name: ci
on:
  push:
  pull_request:

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: [lint, library, service, simulation]
    # Debian has Chromium as a normal package; on Ubuntu it is a snap. This is the oldest release that the manual supports.
    container: debian:bookworm
    steps:
      - run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates curl gcc git libc6-dev
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # For the examples of the last release.
      - uses: dtolnay/rust-toolchain@stable
        with:
          components: clippy, rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
      - if: matrix.part == 'service'
        uses: actions/setup-node@v7
        with:
          node-version: 26
      - if: matrix.part == 'lint'
        uses: actions/cache@v6
        with:
          path: |
            ~/.cache/raft-leaderboard/cargo-deny-*
            ~/.cache/raft-leaderboard/mdbook-*
          key: tools-${{ hashFiles('.ci/tool') }}
      - if: matrix.part == 'service'
        uses: actions/cache@v6
        with:
          path: ~/.cache/raft-leaderboard/geckodriver-*
          key: geckodriver-${{ hashFiles('.ci/tool') }}
      - run: bash .ci/run ${{ matrix.part }}

  # The first command of the README, as a user types it.
  first-command:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - run: |
          cargo build --locked --example cluster
          cargo run --example cluster </dev/null &
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors -d player=alice -d score=10 localhost:8080/add_vote

  # Both commands of the README, with the limit of open files that a terminal has there.
  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - run: |
          ulimit -Sn 256
          cargo build --locked --example cluster
          cargo run --example cluster </dev/null &
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors -d player=alice -d score=10 localhost:8080/add_vote
          kill $!
      - run: |
          ulimit -Sn 256
          cargo test --locked --no-fail-fast

  oldest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: tests/oldest-rust

  # The comparisons with other libraries build those too, which takes too long for the gate.
  benches:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - run: cargo check --manifest-path benches/Cargo.toml --locked
