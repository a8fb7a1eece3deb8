# Known vulnerabilities of the dependencies. That is no part of the gate, because the result changes without a commit.
name: advisories
on:
  push:
  pull_request:
  schedule:
    - cron: "17 5 * * 1"

jobs:
  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - uses: actions/cache@v6
        with:
          path: ~/.cache/raft-leaderboard
          key: cargo-deny-${{ hashFiles('.ci/tool') }}
      - run: |
          "$(.ci/tool cargo-deny)" --workspace --locked check advisories
