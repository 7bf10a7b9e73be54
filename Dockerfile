# Runs Roundtable nodes in containers.
#
#   docker build -t roundtable .
#   docker run --rm -it -v first:/data --name first roundtable                  # creates a swarm
#   docker exec first roundtable invite                                         # shows a code
#   docker run --rm -it -v second:/data roundtable up --join 4-violin-harbor    # adds a node
#
# A node needs a volume at /data, unless it gets --in-memory or --weight 0. The image declares none, because `--rm` would
# delete it. A directory of the host must be writable for user 10001, or for the one that `--user` names. Commands run in
# /data, so `backup FILE` writes there.
#
# Nodes with the same secret (ROUNDTABLE_SECRET) on one bridge network find each other by multicast DNS. With that
# variable, a single node needs `--expect 1` at its first start.
# With --in-memory, `docker stop` moves the node's data to other nodes first: give it time with
# `--stop-timeout 60`.

FROM rust:1.100-bookworm AS build
WORKDIR /build
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY src src
# Not built, but Cargo.toml refers to it.
COPY benches benches
# On arm64 pages may have 64 KiB, and jemalloc must know the largest size when it is built.
RUN if [ "$(uname -m)" = aarch64 ]; then export JEMALLOC_SYS_WITH_LG_PAGE=16; fi \
    && cargo build --profile dist --locked --features full --bin roundtable && strip target/dist/roundtable

FROM debian:bookworm-slim
# Any user may write to /data. The node's own directory in it is private.
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends tini && rm -rf /var/lib/apt/lists/* \
    && useradd --system --no-create-home --uid 10001 roundtable \
    && install -d -o roundtable -g roundtable -m 1777 /data
COPY --from=build /build/target/dist/roundtable /usr/local/bin/roundtable
USER roundtable
WORKDIR /data
# Lets `docker exec ... roundtable members` find the node. Any user can write there, also with --read-only.
ENV ROUNDTABLE_RUNTIME_DIR=/dev/shm/roundtable
ENV ROUNDTABLE_VOLUME=/data
# 7400 for nodes and clients, 5353 for multicast DNS.
EXPOSE 7400/tcp 5353/udp
# Moves the node's data to other nodes, or stops it if it has a volume.
STOPSIGNAL SIGTERM
# A node is unready until it has read its data, caught up and got its blocks. The first success ends the start period.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30m \
    CMD roundtable status --timeout 3s >/dev/null || exit 1
# tini reaps the orphans of offered programs.
ENTRYPOINT ["tini", "-s", "--", "sh", "-c", "if mountpoint -q /data; then export ROUNDTABLE_DATA_DIR=/data/node; fi; exec roundtable \"$@\"", "roundtable"]
CMD ["up", "--lan"]
