# On a tag: tests, the images, the downloads, a list of what is in them, signatures, and an attestation of how they were built.
# Compiling runs code of every crate, so the jobs that compile may only read. Another job signs and publishes.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}
concurrency: release-${{ github.ref }}
env:
  REGISTRY: ghcr.io
jobs:
  advisories:
    permissions: {contents: read}
    uses: ./.github/workflows/advisories.yaml
  test:
    permissions: {contents: read}
    uses: ./.github/workflows/verify.yaml
  macos:
    runs-on: macos-15
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - run: .ci/release darwin
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: {name: darwin, path: target/darwin, if-no-files-found: error}
  build:
    needs: [advisories, test, macos]
    runs-on: ubuntu-24.04
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends buildah skopeo gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {name: darwin, path: target/darwin}
      - run: .ci/release build
      - run: .ci/release reproduce
      - run: make sbom
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: {name: image, path: target/image, if-no-files-found: error}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: {name: dist, path: target/dist, if-no-files-found: error}
  publish:
    needs: build
    # Waits for the required reviewers of this environment. Set them in the settings of the repository.
    environment: release
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the release and its files
      packages: write # the image and the chart
      id-token: write # the keyless signature
      attestations: write
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with: {persist-credentials: false}
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {name: image, path: target/image}
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {name: dist, path: target/dist}
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends skopeo
      - id: push
        run: .ci/release push
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - uses: sigstore/cosign-installer@7e8b541eb2e61bf99390e1afd4be13a184e9ebc5 # v3.10.1
      - run: .ci/release sign
      # In a private repository, attestations need GitHub Enterprise Cloud. A failure here would leave an image without a release.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false # it would need one more permission
      - run: .ci/release announce
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
