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
    # Debian has Chromium as a normal package; on Ubuntu it is a snap.
    container: debian:bookworm
    steps:
      - run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates curl gcc git libc6-dev
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@stable
        with:
          components: clippy, rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
      - run: bash .ci/run ${{ matrix.part }}

  oldest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: tests/oldest-rust

  # The comparisons with other programs build those too, which takes too long for the gate.
  benches:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@stable
      - run: cargo check --manifest-path benches/Cargo.toml --locked
