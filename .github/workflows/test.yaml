# Pull requests and pushes to main get `make test`; every night everything runs, with seeds from the date.
name: test
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
permissions: {contents: read}
concurrency:
  # A push to main must not cancel the nightly run, which has the same ref.
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: ./.github/actions/make
        with: {arguments: test, logs: logs-test}
  verify:
    if: github.event_name == 'schedule'
    uses: ./.github/workflows/verify.yaml
    with: {first-seed: today}
  macos:
    if: github.event_name == 'schedule'
    runs-on: macos-15
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - run: cargo test --locked --no-fail-fast
