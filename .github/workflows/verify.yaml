# The parts of `make verify`, side by side. tests/tools/test has their list.
name: verify
on:
  workflow_call:
    inputs:
      first-seed:
        description: A number, or `today`. Without it, soak, fuzz and kill play their usual seeds.
        type: string
        default: ""
permissions: {contents: read}
jobs:
  # Fills the cache, so that no part builds the control plane again.
  build:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.parts.outputs.parts }}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - id: parts
        run: |
          names=$(tests/tools/test --list)
          echo "parts=$(jq --raw-input --null-input --compact-output '[inputs]' <<<"$names")" >>"$GITHUB_OUTPUT"
      - uses: ./.github/actions/make
        with: {arguments: verify PART=build, logs: logs-build}
  part:
    needs: build
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.build.outputs.parts) }}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        # The tests of upgrades need released commits.
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: ./.github/actions/make
        with:
          arguments: verify PART=${{ matrix.part }} FIRST_SEED=${{ inputs.first-seed }}
          logs: logs-${{ matrix.part }}
