# Three nodes, each with a volume.
#
#   export ROUNDTABLE_SECRET=$(cat secret)
#   docker compose up --build --detach
#   docker compose exec node1 roundtable members
name: roundtable

x-node: &node
  build: ../..
  command: [up, --expect, "3", --join, "node1:7400,node2:7400,node3:7400"]
  environment:
    ROUNDTABLE_SECRET: ${ROUNDTABLE_SECRET:?set it to 64 random hexadecimal digits}
  restart: unless-stopped

services:
  node1:
    <<: *node
    hostname: node1
    volumes: ["node1:/data"]
  node2:
    <<: *node
    hostname: node2
    volumes: ["node2:/data"]
  node3:
    <<: *node
    hostname: node3
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
