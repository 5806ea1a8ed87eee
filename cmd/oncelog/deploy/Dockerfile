# The image needs Docker 28 or later, which keeps other machines away from a port on 127.0.0.1.
#
# docker build --pull -t oncelog -f cmd/oncelog/deploy/Dockerfile .
# docker run -p 127.0.0.1:9092:9092 -v oncelog:/data oncelog --advertise localhost
#
# Environment variables set Kafka's properties: -e KAFKA_NUM_PARTITIONS=3
# So does a file at /mnt/shared/config/server.properties, as with Kafka's image. Both override the
# defaults in the last line.
#
# A first argument that is no flag names another command: docker run --rm -v oncelog:/data oncelog verify /data

FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -pgo=cmd/oncelog/deploy/bench.pgo -ldflags=-s -o /oncelog ./cmd/oncelog && mkdir /empty
WORKDIR /closed
RUN mkdir -p -m 700 data var/lib/kafka/data tmp/kafka-logs tmp/kraft-combined-logs bitnami/kafka/data kafka/data

FROM scratch
COPY --from=build /oncelog /oncelog
# The authorities are for HTTPS to S3 and to identity providers.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /empty /data
COPY --from=build --chown=65532:65532 /empty /tmp
COPY --from=build --chown=65532:65532 /empty /oncelog-bench
# Kafka's images have their log.dirs in these. A new volume at or above one of them gets it with its owner.
COPY --from=build --chown=65532:65532 /empty /var/lib/kafka/data
COPY --from=build --chown=65532:65532 /empty /tmp/kafka-logs
COPY --from=build --chown=65532:65532 /empty /tmp/kraft-combined-logs
COPY --from=build --chown=65532:65532 /empty /bitnami/kafka/data
COPY --from=build --chown=65532:65532 /empty /kafka/data
# These directories are closed to other users. COPY keeps the mode only of the directories below its source.
COPY --from=build --chown=65532:65532 /closed /
USER 65532:65532
VOLUME /data
EXPOSE 9092 9644
STOPSIGNAL SIGTERM
ENTRYPOINT ["/oncelog", "serve", "--default-data", "/data", "--default-listen", ":9092", "--default-admin", ":9644", "--default-config=/mnt/shared/config/server.properties"]
