# Seeds and versions that nobody has tried. They are no part of the gate, because their result changes without a commit.
name: campaign
on:
  workflow_dispatch:
  schedule:
    - cron: "43 2 * * *"

jobs:
  fresh-seeds:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      # As root, for the power cuts.
      - run: sudo --preserve-env env "HOME=$HOME" "PATH=$PATH" .ci/campaign --minutes 90
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failures
          path: target/campaign

  # A program that depends on the library does not get our lock file.
  newest-dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    env:
      CARGO_RESOLVER_INCOMPATIBLE_RUST_VERSIONS: allow
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - run: cargo update
      - run: cargo test --no-fail-fast
