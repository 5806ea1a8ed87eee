# One broker, for development. It needs Docker 28 or later:
#
#   docker compose -f cmd/oncelog/deploy/compose.yaml up
#
# Programs on this machine use localhost:9092, other containers oncelog:19092. The status page is at
# http://localhost:9644. There is no password, so the ports are open on this machine only.
name: oncelog

services:
  oncelog:
    build:
      context: ../../..
      dockerfile: cmd/oncelog/deploy/Dockerfile
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9644:9644
    environment:
      KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://oncelog:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
      # Made if they are missing: NAME[:PARTITIONS][:CONFIG=VALUE...]
      KAFKA_ONCELOG_TOPICS: orders:3,customers:cleanup.policy=compact
    volumes:
      - data:/data
    stop_grace_period: 40s
    # For "depends_on" with "condition: service_healthy".
    healthcheck:
      test: [CMD, /oncelog, topic, list, --server, "localhost:19092"]
      interval: 5s

volumes:
  data:
