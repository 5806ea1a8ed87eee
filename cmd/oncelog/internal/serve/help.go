package serve

const serveHelp = `Run a broker for Kafka clients: producers, consumers and administration tools,
with transactions. DIR may be new, or the log directory of a stopped Kafka node.

The broker prints one line when it is ready, with its addresses and its
durability. Clients that connect earlier wait. It logs administrative changes,
rebalances, aborted transactions and failed authentication to standard error.
With --admin, it also serves a status page and metrics. A node of a cluster is
ready when it has caught up with a majority. If that takes more than a second,
it first prints a line that says what it waits for.

By default, the broker listens on this machine only, without passwords or
encryption. --config reads Kafka's server.properties, including listeners, TLS,
passwords and ACLs. All properties are listed in
docs/reference/broker-configuration.md. The broker refuses to start with a
security property that it does not support, with a misspelt property for
retention or timers, or with a --listen that is less protected than the
listeners that it replaces.

Environment variables also set properties, as in Kafka's container images:
KAFKA_NUM_PARTITIONS sets num.partitions. After the prefix KAFKA_ or KAFKA_CFG_,
_ stands for a dot, __ for an underscore and ___ for a hyphen.
ONCELOG_USER_ADMIN sets oncelog.user.admin, and KAFKA_LOG4J_ROOT_LOGLEVEL sets
the log level. Unlike in those images, a backslash in a value stands for itself,
except before a line break and in PEM text.

A flag that is repeated with different values either uses all of them or is
refused. Numbers are always decimal. Where 0 is not a possible size, count or
time, it selects the default, with a warning.

With --node and --cluster, the broker is one of three or five nodes that each
store all data; see 'oncelog cluster --help'. Restart a node with the same
command line. All nodes must run for the cluster to form, and after that a
majority is enough.

With --tier, topics with remote.storage.enable=true move their old segments to a
bucket, and the broker writes a restore point of all its data there every
minute; see 'oncelog restore --help'. Credentials and the region come from the
usual AWS variables, files and roles. See docs/how-to/tiering.md.

In a container with a memory limit, or with GOMEMLIMIT, the broker sizes its
buffers to fit and logs the sizes. Producers wait when the buffers are full.

Ctrl-C or SIGTERM stops the broker cleanly, and SIGHUP does not stop it. After
kill -9 or a power loss, the next startup recovers the directory.

Exit status: 0 stopped cleanly, 2 could not start (port or directory in use,
wrong usage), did not stop cleanly, or was refused or removed by its cluster.`

const serveExamples = `  oncelog serve --data /var/lib/oncelog

  # for the tests of an application that expects its topics
  oncelog serve --memory --listen 127.0.0.1:0 --create-topics

  # with these topics from the start
  oncelog serve --memory --topic orders:6 --topic users:cleanup.policy=compact

  # reachable from other machines, with the status page and metrics
  oncelog serve --data /var/lib/oncelog --listen :9092 \
      --advertise log1.example --admin localhost:9644

  # one of three nodes, with the file from 'oncelog cluster key'
  oncelog serve --data /var/lib/oncelog --listen :9092 --advertise a.example \
      --node 1 --cluster 1=a.example:9191,2=b.example:9191,3=c.example:9191 \
      --cluster-key cluster.pem

  # with history and restore points in S3, and an hour of orders on the disk
  AWS_REGION=eu-west-1 oncelog serve --data /var/lib/oncelog \
      --tier s3://example-logs/shop \
      --topic orders:remote.storage.enable=true:local.retention.ms=3600000

  # as Kafka was configured
  oncelog serve --config /etc/kafka/server.properties`
