# Fairpost's four programs, on glibc, libstdc++, OpenSSL and BusyBox alone: no package manager. See
# docs/operating/containers.md.
#
#   DOCKER_BUILDKIT=1 docker build -f Containerfile -t localhost/fairpost:0.10.0 .      (or: podman build)
#
# ops/packaging/image builds the final stage from programs that are already compiled, in place of the stage "build".

ARG BUILDER=docker.io/library/rust:1.100-bookworm
FROM ${BUILDER} AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
    clang libclang-dev libssl-dev mmdebstrap pkg-config python3
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    ops/packaging/reproducibly cargo build --locked --release --workspace --bins && \
    ops/packaging/image --files release /image

FROM scratch
COPY --from=build /image/root/ /
# A new named volume inherits the owner of its mount point.
COPY --from=build --chown=65532:65532 /image/state/ /var/lib/
ARG VERSION=0.10.0
ARG REVISION=""
LABEL org.opencontainers.image.title="Fairpost" \
      org.opencontainers.image.description="A Byzantine-fault-tolerant trusted third party for certified e-mail" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0"
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 65532:65532
# /state is missing unless it is mounted, so `fairpost seal` refuses to store an opening in a throwaway container.
ENV PATH=/usr/bin HOME=/tmp XDG_STATE_HOME=/state
WORKDIR /var/lib/fairpost
CMD ["fairpost", "--help"]
