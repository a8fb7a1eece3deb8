# The image of nodes and balancers: see docs/containers.md.
FROM rust:1.100-trixie AS build
WORKDIR /source
COPY . .
# What `leaderboard --version` shows, because .git is not copied.
ARG LEADERBOARD_BUILD_COMMIT=""
# The symbols stay, so that backtraces and profiles name functions.
RUN cargo build --locked --profile dist -p leaderboard-app \
    && strip --strip-debug target/dist/leaderboard

FROM debian:trixie-slim
# curl is for the health check. Debian drops replaced versions, so a pinned one would break the build.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 /var/lib/leaderboard
COPY --from=build /source/target/dist/leaderboard /usr/local/bin/
USER 10001:10001
VOLUME ["/var/lib/leaderboard"]
EXPOSE 7081 8080 8081
# Passes with and without TLS for clients. It sends no secret, and the certificate need not name this address.
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m \
    CMD ["sh", "-c", "for s in http https; do curl -fsSk -m 2 --noproxy '*' $s://$0 && exit; done; exit 1", "127.0.0.1:8081/readyz"]
ENTRYPOINT ["leaderboard"]
# The data is below the mount point, so that it can be set aside for a restore.
CMD ["node", "--data-dir=/var/lib/leaderboard/data", "--http=0.0.0.0:8081"]
