# The Tollgate image: the binary and its shared libraries, without a shell. Build it from the root of
# the repository, with Docker 20.10 or later:
#
#   docker build -t tollgate -f deploy/docker/Dockerfile .
#   docker run --rm --read-only --tmpfs /run/tollgate:uid=65532,mode=0700 -p 127.0.0.1:8000:8000 -p 127.0.0.1:8080:8080 -p 127.0.0.1:6070:6070 tollgate
#
# The container's arguments are passed to `tollgate`. Without arguments, it runs the demo. `serve`
# needs a named volume for its data. With a second one for the mark, it refuses to start empty if
# the first is lost: `-v tollgate:/var/lib/tollgate -v tollgate-marks:/var/lib/tollgate-marks`.
#
# In place of envoyproxy/ratelimit, mount a volume at /var/lib/tollgate, and add the variables that
# replace Redis: TOLLGATE_DATA_DIR, and TOLLGATE_MEMBERS or TOLLGATE_SINGLE_REPLICA. See
# docs/guides/migrate-from-ratelimit.md.
#
# With Podman, build with `--format docker` to keep the health check, and run without `--tmpfs`.
#
# After `cargo xtask dist`, `docker build -t tollgate target/dist/image` skips the build stage.
# So does `--build-context build=target/dist` with this file, where the engine has that option.
#
# Use no syntax that needs BuildKit, such as `RUN --mount`: Docker 20.10's default builder rejects it.

# The toolchain matches rust-version in Cargo.toml. For a release, also pin this image by its
# digest, with the command in CONTRIBUTING.md.
ARG BUILDER=docker.io/library/rust:1.100.1-bookworm
FROM ${BUILDER} AS build
WORKDIR /src
# `dist` optimizes by a profile with these tools, and warns without them.
RUN rustup component add llvm-tools || true
COPY . .
# `--build-arg DIST_OPTIONS=--fast` builds a slower binary in a third of the time.
ARG DIST_OPTIONS
# In a linked worktree or with reftable, add `--build-arg TOLLGATE_COMMIT=$(git rev-parse HEAD)`.
ARG TOLLGATE_COMMIT
# Without `target`, the cached layer is gigabytes smaller.
RUN cargo --locked xtask dist $DIST_OPTIONS --only image --out /dist && mv /dist/image /image && rm -rf target

# `cargo xtask dist` derives target/dist/image/Dockerfile from this stage.
FROM scratch
COPY --from=build /image/rootfs/ /
# Tollgate writes only to these directories: for the admin socket, the data, and the data's mark.
COPY --from=build --chown=65532:65532 /image/empty /run/tollgate
COPY --from=build --chown=65532:65532 /image/empty /var/lib/tollgate
COPY --from=build --chown=65532:65532 /image/empty /var/lib/tollgate-marks
USER 65532:65532
# By default the demo listens on loopback, which is unreachable from outside the container.
# There is no `VOLUME`: the next container would get another one, and start empty without a word.
ENV PATH=/usr/bin TOLLGATE_ADMIN_SOCKET=/run/tollgate/admin.sock \
    STATE_DIRECTORY=/var/lib/tollgate TOLLGATE_MARK_DIR=/var/lib/tollgate-marks \
    TOLLGATE_REQUIRE_VOLUME=true \
    TOLLGATE_DECIDE_ADDRESS=[::] TOLLGATE_HTTP_ADDRESS=[::] TOLLGATE_EDGE_ADDRESS=[::] \
    TOLLGATE_ADMIN_ADDRESS=[::]
EXPOSE 8000 8081 8080 6070 7600
HEALTHCHECK --interval=5s --timeout=5s --retries=6 --start-period=60s \
    CMD ["/usr/bin/tollgate", "status", "--exit-code", "--output", "name"]
ENTRYPOINT ["/usr/bin/tollgate"]
