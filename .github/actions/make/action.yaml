name: make
description: Runs .ci/run as root, with a cache of the control plane's programs and of built crates. Keeps the logs of a failure.
inputs:
  arguments:
    description: The arguments of make, separated by spaces.
    required: true
  logs:
    description: The name of the artifact with the logs. No other job of the run may have it.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
      with: {go-version: "1.27", cache: false}
    - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: |
          ~/.cache/noderotation
          ~/.cargo/registry
        key: built-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml', 'tests/tools/go*', 'tests/tools/build', 'tests/tools/deploy-tools') }}
    - shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        read -ra arguments <<<"$ARGUMENTS"
        sudo --preserve-env=PATH,HOME CARGO_INCREMENTAL=0 .ci/run "${arguments[@]}" 2>&1 | tee "$RUNNER_TEMP/make.log"
    # The cache and the upload read the files as the runner's user.
    - if: always()
      shell: bash
      run: sudo chown --recursive "$USER" ~/.cache ~/.cargo
    - if: failure()
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: ${{ inputs.logs }}
        path: |
          ${{ runner.temp }}/make.log
          ~/.cache/noderotation/control-plane/*/runs/*/*.log
          ~/.cache/noderotation/target/matrix/*.log
        include-hidden-files: true
        retention-days: 14
