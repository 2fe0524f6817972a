# syntax=docker/dockerfile:1
# From the top of the repository: docker build --file node/packaging/Dockerfile --tag meridian .
# With `--build-context program=DIRECTORY`, the image gets the finished `meridian` in that directory, and nothing is compiled.
# The build stays on Debian 12, so that the program also runs with the older glibc of Amazon Linux 2023.
FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --package meridian && cp target/dist/meridian /

# Writes meridian.deb into the current directory: docker build --file node/packaging/Dockerfile --target package --output . .
FROM build AS build-package
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --package meridian-chaos \
    && node/packaging/deb.sh /meridian.deb /meridian target/dist/meridian-chaos

FROM scratch AS package
COPY --from=build-package /meridian.deb /

FROM scratch AS program
COPY --from=build /meridian /

# The last stage has no command that could make directories.
FROM debian:12-slim AS files
COPY --from=program /meridian /
RUN install -D /meridian /image/usr/bin/meridian \
    && install --directory --owner=65532 --group=65532 --mode=700 /image/var/lib/meridian /image/etc/meridian

# glibc, certificates of public authorities, and a user that is not root; no shell.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=files /image /
COPY README.md /usr/share/doc/meridian/
COPY docs /usr/share/doc/meridian/docs
USER 65532:65532
VOLUME ["/var/lib/meridian"]
# SDKs and operators; other nodes; config over HTTP; probes and metrics.
EXPOSE 7400 7401 7402 7403
# Asks for liveness, because Swarm ends an unhealthy container, and a drained node must keep running.
HEALTHCHECK --interval=10s CMD ["/usr/bin/meridian", "health", "live", "--admin", "127.0.0.1:7403"]
ENTRYPOINT ["/usr/bin/meridian"]
CMD ["serve", "--config", "/etc/meridian/node.toml"]
