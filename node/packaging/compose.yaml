# Three regions as containers of one machine, with certificates. To try things out: see docs/operations/installing.md.
#
#   docker compose run --rm init        once; prints the operator token
#   docker compose up --wait
name: meridian

x-meridian: &meridian
  image: meridian
  build:
    context: ../..
    dockerfile: node/packaging/Dockerfile
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *meridian
  restart: unless-stopped
  stop_grace_period: 30s
  # Asks for readiness, because Compose only waits for a healthy container and never ends an unhealthy one.
  healthcheck:
    test: [CMD, /usr/bin/meridian, health, ready, --admin, "127.0.0.1:7403"]
    interval: 2s
    start_period: 1m
  ulimits:
    nofile: 131072
  # For commands in the container: docker compose exec --env MERIDIAN_TOKEN us-east /usr/bin/meridian status
  environment:
    MERIDIAN_ENDPOINTS: https://us-east:7400,https://eu-west:7400,https://ap-south:7400
    MERIDIAN_CA: /etc/meridian/cluster/ca.pem

services:
  init:
    <<: *meridian
    profiles: [init]
    volumes: ["cluster:/etc/meridian"]
    command:
      - init
      - /etc/meridian/cluster
      - --cluster-id=compose
      - --node=1=us-east/a@us-east
      - --node=2=eu-west/a@eu-west
      - --node=3=ap-south/a@ap-south

  us-east:
    <<: *node
    command: [serve, --config, /etc/meridian/cluster/node-1/node.toml]
    volumes: ["cluster:/etc/meridian:ro", "us-east:/var/lib/meridian"]
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7402:7402", "127.0.0.1:7403:7403"]

  eu-west:
    <<: *node
    command: [serve, --config, /etc/meridian/cluster/node-2/node.toml]
    volumes: ["cluster:/etc/meridian:ro", "eu-west:/var/lib/meridian"]
    ports: ["127.0.0.1:7410:7400", "127.0.0.1:7412:7402", "127.0.0.1:7413:7403"]

  ap-south:
    <<: *node
    command: [serve, --config, /etc/meridian/cluster/node-3/node.toml]
    volumes: ["cluster:/etc/meridian:ro", "ap-south:/var/lib/meridian"]
    ports: ["127.0.0.1:7420:7400", "127.0.0.1:7422:7402", "127.0.0.1:7423:7403"]

volumes:
  cluster:
  us-east:
  eu-west:
  ap-south:
