# Tollgate's image: the binary, the libraries that it is linked with, and nothing to log in to.
# From the root of the repository, with BuildKit:
#
#   docker build -t tollgate:0.1.0 -f deploy/docker/Dockerfile .
#   docker run --rm --read-only --tmpfs /run/tollgate:uid=65532,mode=0700 -p 8000:8000 -p 8080:8080 tollgate:0.1.0
#
# Arguments are those of `tollgate`; without any it serves a small API to try.
# After `cargo xtask dist`, add `--build-context build=target/dist` to skip the build stage.

# The toolchain is the rust-version of Cargo.toml. A release names the image by its digest, too, which
# CONTRIBUTING.md has the command for.
ARG BUILDER=rust:1.95.0-bookworm
FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo --locked xtask dist --only image --out /dist && mv /dist/image /image

FROM scratch
COPY --from=build /image/rootfs/ /
# The only folders that are written to: the admin socket's, and `cluster.data_dir`.
COPY --from=build --chown=65532:65532 /image/empty /run/tollgate
COPY --from=build --chown=65532:65532 /image/empty /var/lib/tollgate
USER 65532:65532
# The demo listens on loopback, where nobody outside of the container could try it.
ENV PATH=/usr/bin TOLLGATE_ADMIN_SOCKET=/run/tollgate/admin.sock \
    TOLLGATE_DECIDE_ADDRESS=[::] TOLLGATE_HTTP_ADDRESS=[::] TOLLGATE_EDGE_ADDRESS=[::]
EXPOSE 8000 8081 8080 6070 7600
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --start-interval=1s \
    CMD ["/usr/bin/tollgate", "status", "--exit-code", "--output", "name"]
ENTRYPOINT ["/usr/bin/tollgate"]
