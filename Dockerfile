# Builds the program and its image with nothing but Docker. `.ci/image` builds the images of a release.
ARG RUST_IMAGE=docker.io/library/rust:1.100.1
# The compiler runs on this machine's own architecture, for each --platform. Emulated, it would take hours.
FROM --platform=$BUILDPLATFORM ${RUST_IMAGE} AS build
ARG TARGETARCH
# For `--version` and the metrics. The build has no .git.
ARG NODEROTATION_COMMIT
WORKDIR /src
COPY . .
# A static program, as in `.ci/image`. gcc's fortified functions are glibc's.
RUN set -eu; \
    case "$TARGETARCH" in \
      amd64) cpu=x86_64 compiler=gcc-x86-64-linux-gnu ;; \
      arm64) cpu=aarch64 compiler=gcc-aarch64-linux-gnu ;; \
      *) echo "--platform must be linux/amd64 or linux/arm64, and not linux/$TARGETARCH" >&2; exit 1 ;; \
    esac; \
    if [ "$cpu" != "$(uname -m)" ]; then \
      apt-get update; \
      apt-get install --yes --no-install-recommends "$compiler" "libc6-dev-$TARGETARCH-cross"; \
    fi; \
    target="$cpu-unknown-linux-musl"; \
    rustup show active-toolchain || rustup toolchain install --no-self-update; \
    rustup target add "$target"; \
    env "CC_${cpu}_unknown_linux_musl=$cpu-linux-gnu-gcc" "CFLAGS_${cpu}_unknown_linux_musl=-U_FORTIFY_SOURCE" \
      cargo build --profile shipped --locked --target "$target" --config "target.$target.linker='rust-lld'" --bin noderotation; \
    cp "target/$target/shipped/noderotation" /noderotation

FROM scratch
COPY --from=build /noderotation /noderotation
USER 65532:65532
ENTRYPOINT ["/noderotation"]
