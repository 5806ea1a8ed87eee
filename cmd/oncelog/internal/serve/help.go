package serve

const serveHelp = `Serve a log directory to the clients of Apache Kafka: producers, consumers and
administration tools, with transactions. DIR may be new, or come from a Kafka
node that was stopped.

The command prints one line when it is ready: what is served, where, and what
acknowledged records survive. Clients that connect earlier wait. The log goes to
standard error: changes of topics and by whom, rebalances, aborted transactions,
refused logins. With --admin a browser shows at that address how it is.

Without --config there are no passwords and no encryption. Listen on an address
that only trusted programs reach; the default is this machine. --config takes
Kafka's server.properties, with its listeners, TLS, passwords and access rules.
Environment variables set properties too: KAFKA_NUM_PARTITIONS is
num.partitions. docs/reference/broker-configuration.md lists all properties.
The broker refuses to start with a security property that it does not support,
or with a --listen that is less protected than the listeners that it replaces.

With --node and --cluster it is one of three or five nodes that all have the
data; see 'oncelog cluster --help'. The line is the same at every start. Clients
are served once a majority runs, the first time once all do.

Ctrl-C or SIGTERM stops it cleanly. After kill -9 or a power loss the next start
recovers the directory. SIGHUP does not stop it.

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

  # as Kafka was configured
  oncelog serve --config /etc/kafka/server.properties`
