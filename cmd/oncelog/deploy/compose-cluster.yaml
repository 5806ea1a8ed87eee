# Three nodes, for development. They need Docker 28 or later:
#
#   docker compose -f cmd/oncelog/deploy/compose-cluster.yaml up
#
# Programs on this machine use localhost:9091, 9092 and 9093, other containers one:19092, two:19092
# and three:19092. The status pages are at http://localhost:9641, 9642 and 9643. There is no password,
# so the ports are open on this machine only, and the nodes trust the network of these containers.
# On separate machines give them a key: docs/how-to/cluster.md.
name: oncelog-cluster

x-node: &node
  build:
    context: ../../..
    dockerfile: cmd/oncelog/deploy/Dockerfile
  stop_grace_period: 40s
  # For "depends_on" with "condition: service_healthy": all nodes are in sync.
  healthcheck:
    test: [CMD, /oncelog, cluster, status, --server, "localhost:19092"]
    interval: 5s

x-environment: &environment
  KAFKA_ONCELOG_CLUSTER: 1=one:9191,2=two:9191,3=three:9191
  KAFKA_ONCELOG_CLUSTER_PLAINTEXT: "true"
  KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
  # Made if they are missing: NAME[:PARTITIONS][:CONFIG=VALUE...]
  KAFKA_ONCELOG_TOPICS: orders:3,customers:cleanup.policy=compact

services:
  one:
    <<: *node
    ports:
      - 127.0.0.1:9091:9092
      - 127.0.0.1:9641:9644
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_ONCELOG_ADMIN_URL: http://localhost:9641
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9091,CONTAINERS://one:19092
    volumes:
      - one:/data

  two:
    <<: *node
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9642:9644
    environment:
      <<: *environment
      KAFKA_NODE_ID: "2"
      KAFKA_ONCELOG_ADMIN_URL: http://localhost:9642
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://two:19092
    volumes:
      - two:/data

  three:
    <<: *node
    ports:
      - 127.0.0.1:9093:9092
      - 127.0.0.1:9643:9644
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_ONCELOG_ADMIN_URL: http://localhost:9643
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,CONTAINERS://three:19092
    volumes:
      - three:/data

volumes:
  one:
  two:
  three:
