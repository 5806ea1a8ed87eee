package serve

import (
	"slices"

	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// Description documents a property for the manual. A test requires one for each property that has
// an effect.
type Description struct {
	Name    string
	Type    string // boolean, integer, number, string, list or password
	Default string // "": there is none, or Text says how it is computed
	Text    string // Markdown
	Kafka   string // how Kafka differs; "": it does not, or it lacks the property
}

// Section is a group of properties in the manual.
type Section struct {
	Title      string
	Properties []Description
}

// Sections returns the descriptions of all properties that have an effect.
func Sections() []Section {
	return []Section{
		{"Data and identity", dataProperties},
		{"Write buffers", bufferProperties},
		{"Limits of stored state", limitProperties},
		{"Listeners and connections", listenerProperties},
		{"Topics", topicProperties},
		{"Topic defaults", slices.Concat(topicDefaultProperties(), topicTimeProperties)},
		{"Log cleaner", cleanerProperties},
		{"Tiered storage", tierProperties},
		{"Producers and transactions", transactionProperties},
		{"Consumer groups", groupProperties},
		{"Share groups", shareProperties},
		{"TLS", tlsProperties},
		{"Authentication and authorization", accessProperties},
		{"OAuth tokens", oauthProperties},
		{"Quotas", quotaProperties},
		{"Cluster", clusterProperties},
		{"Monitoring", monitoringProperties},
	}
}

// FlagOf returns the flag that sets a property, without its dashes, or "" if there is none.
func FlagOf(property string) string {
	for flag, name := range flagProperties {
		if name == property {
			return flag
		}
	}
	return map[string]string{"listeners": "listen", "oncelog.topics": "topic"}[property]
}

// TypeOf returns the manual's name for the type of a topic configuration.
func TypeOf(k *topicconfig.Key) string {
	return map[topicconfig.Kind]string{topicconfig.Bool: "boolean", topicconfig.String: "string", topicconfig.Int: "integer",
		topicconfig.Long: "integer", topicconfig.Double: "number", topicconfig.List: "list"}[k.Kind]
}

// topicDefaultProperties describes the properties that have the unit of their topic configuration.
func topicDefaultProperties() (all []Description) {
	for _, row := range new(serving).topicDefaults() {
		k := topicconfig.FindOfBroker(row.name)
		if k == nil {
			continue
		}
		d := Description{Name: row.name, Type: TypeOf(k), Default: k.Standard, Text: "Default of the topic configuration `" + k.Name + "`."}
		if k.Ignored() {
			d.Kafka = "oncelog only shows the value to clients."
		}
		all = append(all, d)
	}
	return all
}

var topicTimeProperties = []Description{
	{"log.retention.minutes", "integer", "", "Used if `log.retention.ms` is not set.", ""},
	{"log.retention.hours", "integer", "", "Used if neither `log.retention.ms` nor `log.retention.minutes` is set.", ""},
	{"log.roll.hours", "integer", "", "Used if `log.roll.ms` is not set.", ""},
	{"log.roll.jitter.hours", "integer", "", "Used if `log.roll.jitter.ms` is not set.", "oncelog only shows the value to clients."},
}

var dataProperties = []Description{
	{"log.dirs", "string", "", "The data directory. It is created if it is missing.", "Kafka accepts several directories."},
	{"log.dir", "string", "", "Used if `log.dirs` is not set.", ""},
	{"oncelog.memory", "boolean", "false", "Keep all data in memory and write no file. Intended for development.", ""},
	{"oncelog.durability", "string", "fsync", "What acknowledged records survive: a power loss (`fsync`) or only a process crash (`os`).", ""},
	{"node.id", "integer", "1", "Id of the broker, and its node number in a cluster. A directory from Kafka keeps the id that it had.", ""},
	{"broker.id", "integer", "", "Used if `node.id` is not set.", ""},
	{"broker.rack", "string", "", "Rack shown to clients. In a cluster, consumers with this `client.rack` read from this node.", ""},
	{"metadata.log.dir", "string", "", "Directory with the metadata log of the Kafka node that is being migrated, if it is not the data directory.", "oncelog only reads it."},
	{"oncelog.take.over", "string", "auto", "Whether Kafka's metadata is imported. `auto` imports it at the first startup, and `never` skips it. " +
		"`force` also imports it [into a directory that was used before, or from a log with a torn end](failures.md#kafkas-metadata-cannot-be-imported).", ""},
	{"oncelog.mapped.bytes", "integer", "4294967296", "Maximum size of the segment ranges that are memory-mapped for Fetch." + shrinks, ""},
	{"oncelog.pread", "boolean", "false", "Read with `pread` only, without memory mappings or `sendfile`.", ""},
	{"config.providers", "list", "", "Kafka's providers for `${env:NAME}`, `${file:PATH:KEY}` and `${dir:PATH:FILE}` in values.", "Custom provider classes are not supported."},
}

var listenerProperties = []Description{
	{"listeners", "list", "PLAINTEXT://localhost:9092", "Addresses to listen on. If unset while an advertised listener has a name other than `PLAINTEXT`, the broker listens on the advertised ports.", "Kafka's default listens on all interfaces."},
	{"advertised.listeners", "list", "", "Addresses that clients are told to use, if they differ from `listeners`.", ""},
	{"listener.security.protocol.map", "list", "", "Security protocol of each listener that is not named after its protocol.", ""},
	{"controller.listener.names", "list", "", "Listeners of Kafka's controller.", "oncelog does not open these listeners."},
	{"max.connections", "integer", "", "Maximum number of connections. The default is half of the open-file limit, at most 20,000. A [memory limit](limits.md#what-clients-can-make-the-broker-keep) lowers it.", "Kafka has no default limit."},
	{"max.connections.per.ip", "integer", "", "Maximum number of connections from one IP address. With 0, only the hosts in the overrides are served.", ""},
	{"max.connections.per.ip.overrides", "list", "", "Limits for single hosts, as `HOST:COUNT`.", ""},
	{"connections.max.idle.ms", "integer", "600000", "Idle time after which a connection is closed. -1 means never.", ""},
	{"socket.request.max.bytes", "integer", "104857600", "Maximum size of a request." + shrinks, ""},
	{socketProperty, "integer", "-1", "Size of the kernel's receive buffer and of its send buffer for each client. With -1, the kernel adjusts them. " +
		"A memory limit below 4 GiB [sets a size](limits.md#containers).", "Kafka has `socket.receive.buffer.bytes` and `socket.send.buffer.bytes`, which oncelog ignores."},
	{"queued.max.request.bytes", "integer", "536870912", "Memory limit for all requests, responses, fetch sessions and group members together. A value that you set must be at least `socket.request.max.bytes`, or -1 for no limit." + shrinks, "Kafka counts only queued requests, and has no default limit."},
	{"oncelog.virtual.brokers", "integer", "1", "Number of brokers that clients see, on consecutive ports. There is still one copy of the data.", ""},
}

var topicProperties = []Description{
	{"oncelog.topics", "list", "", "Topics to create if they are missing, as `NAME[:PARTITIONS][:CONFIG=VALUE...]`. An existing topic gets a declared retention that keeps more.", ""},
	{timersProperty, "list", "", "[Timers](../how-to/timers.md) to run, as `INPUT:DESTINATION`. A missing input is created. In a cluster, set it on every node. `none` turns off the timers that the store has had.", ""},
	{"num.partitions", "integer", "1", "Partition count for new topics that do not specify one.", ""},
	{"auto.create.topics.enable", "boolean", "false", "Create unknown topics on first use.", "Kafka's default is true."},
	{"delete.topic.enable", "boolean", "true", "Allow clients to delete topics.", ""},
	{"oncelog.any.replication", "boolean", "false", "Accept any replication factor. This does not change the number of copies.", ""},
	{"log.retention.check.interval.ms", "integer", "300000", "Time between two retention checks.", ""},
	{"oncelog.erasure.ms", "integer", "15000", "Time within which a removed record leaves all files. The default is the minimum, and a longer time causes fewer writes.", ""},
}

var cleanerProperties = []Description{
	{"log.cleaner.enable", "boolean", "true", "Compact topics in the background.", ""},
	{"log.cleaner.threads", "integer", "1", "Number of partitions that are compacted at the same time.", ""},
	{"log.cleaner.dedupe.buffer.size", "integer", "134217728", "Memory for the key map. A partition with more keys than fit is compacted in several rounds." + shrinks, ""},
	{"log.cleaner.io.max.bytes.per.second", "number", "", "Limit on the bytes that the cleaner reads and writes.", "Without a limit, oncelog's cleaner slows down while appends are being flushed, unless it falls behind them."},
	{"log.cleaner.backoff.ms", "integer", "15000", "Time between two checks for partitions to compact.", ""},
}

var transactionProperties = []Description{
	{"producer.id.expiration.ms", "integer", "86400000", "Idle time after which a partition forgets a producer.", "Kafka measures it by record timestamps."},
	{"transaction.max.timeout.ms", "integer", "900000", "Longest timeout that a transactional producer may ask for.", ""},
	{"transactional.id.expiration.ms", "integer", "604800000", "Idle time after which a transactional id is forgotten.", ""},
	{"transaction.version", "integer", "2", "Transaction protocol offered to clients. Set it to 1 for the protocol before KIP-890.", "In Kafka this is a feature level."},
}

var groupProperties = []Description{
	{"offsets.retention.minutes", "integer", "10080", "How long the committed offsets of a group without members are kept. Those of pipelines never expire.", ""},
	{"group.initial.rebalance.delay.ms", "integer", "0", "How long the first members of an empty group wait for more members.", "Kafka's default is 3000."},
	{"group.max.size", "integer", "", "Maximum number of members in a group.", ""},
	{"group.min.session.timeout.ms", "integer", "6000", "Shortest session timeout that a member of a classic group may ask for.", ""},
	{"group.max.session.timeout.ms", "integer", "1800000", "Longest session timeout that a member of a classic group may ask for.", ""},
	{"group.consumer.session.timeout.ms", "integer", "45000", "Session timeout with the `consumer` group protocol (KIP-848).", ""},
	{"group.consumer.heartbeat.interval.ms", "integer", "5000", "Heartbeat interval with the `consumer` group protocol.", ""},
	{"group.consumer.min.session.timeout.ms", "integer", "45000", "Shortest session timeout that can be configured for one group.", widened},
	{"group.consumer.max.session.timeout.ms", "integer", "60000", "Longest session timeout that can be configured for one group.", widened},
	{"group.consumer.min.heartbeat.interval.ms", "integer", "5000", "Shortest heartbeat interval that can be configured for one group.", widened},
	{"group.consumer.max.heartbeat.interval.ms", "integer", "15000", "Longest heartbeat interval that can be configured for one group.", widened},
}

const shrinks = " A [container's memory limit](limits.md#containers) lowers the default."

const widened = "The default widens to the broker's value."

var quotaProperties = []Description{
	{"quota.window.num", "integer", "11", "A client that has stayed below its quota may use that of all but one of these windows at once.", "A new client may use the quota of one window at once, and in Kafka that of all but one."},
	{"quota.window.size.seconds", "integer", "1", "Length of such a window. It is also the longest throttle time for request time and for new connections.", ""},
	{"controller.quota.window.num", "integer", "11", "A client may create or delete at once as many partitions as its `controller_mutation_rate` allows in this number of windows.", ""},
	{"controller.quota.window.size.seconds", "integer", "1", "Length of such a window.", ""},
}

var tlsProperties = []Description{
	{"ssl.keystore.location", "string", "", "File with the broker's private key and certificate chain. It must contain one key. A PEM file may have a byte order mark, UTF-16 encoding, any line endings, or `\\n` escapes.", ""},
	{"ssl.keystore.type", "string", "", "`PEM`, `PKCS12` or `JKS`.", "oncelog detects the type from the content."},
	{"ssl.keystore.password", "password", "", "Password of the key store. It can also come from the file in `/etc/kafka/secrets` that `KAFKA_SSL_KEYSTORE_CREDENTIALS` names.", ""},
	{"ssl.key.password", "password", "", "Password of the private key in a JKS or PEM key store. `KAFKA_SSL_KEY_CREDENTIALS` can name its file. A PKCS12 key uses the password of its store. A PEM key encrypted with `openssl pkcs8 -v1` is refused, and the error shows how to convert it.", ""},
	{"ssl.keystore.key", "password", "", "The private key as PEM text, instead of a file.", ""},
	{"ssl.keystore.certificate.chain", "string", "", "The certificate chain as PEM text, instead of a file.", ""},
	{"ssl.truststore.location", "string", "", "File with the authorities that sign client certificates. A PKCS12 file that is also the key store trusts what Java trusts: the key's own certificate, and certificates imported with `keytool -importcert`. With the old RC2 or DES encryption, an authority in the key's own chain must be stored a second time.", ""},
	{"ssl.truststore.type", "string", "", "`PEM`, `PKCS12` or `JKS`.", "oncelog detects the type from the content."},
	{"ssl.truststore.password", "password", "", "Password of the trust store. `KAFKA_SSL_TRUSTSTORE_CREDENTIALS` can name its file.", ""},
	{"ssl.truststore.certificates", "string", "", "The authorities as PEM text, instead of a file.", ""},
	{"ssl.client.auth", "string", "none", "Whether clients present a certificate: `none`, `requested` or `required`.", "oncelog applies it to `SASL_SSL` listeners even without a listener prefix, and warns at startup. For Kafka's behavior, set `listener.name.NAME.ssl.client.auth=none`."},
	{"ssl.enabled.protocols", "list", "TLSv1.2,TLSv1.3", "Allowed TLS versions.", ""},
	{"ssl.cipher.suites", "list", "", "Allowed cipher suites.", "oncelog leaves out suites that lack forward secrecy, or that Go lacks or considers unsafe, with a warning. The three suites of TLS 1.3 can only be enabled together, so a list that omits one of them allows only TLS 1.2."},
	{"ssl.principal.mapping.rules", "string", "DEFAULT", "Rules that map the subject of a client certificate to a user name. A client that matches no rule is disconnected.", "Patterns have [Go's syntax](https://pkg.go.dev/regexp/syntax), which has no look-around."},
}

var accessProperties = []Description{
	{"sasl.enabled.mechanisms", "list", "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN", "SASL mechanisms that clients may use. `OAUTHBEARER` needs the properties for [OAuth tokens](#oauth-tokens).", "Kafka's default is `GSSAPI`, which oncelog does not support."},
	{"sasl.jaas.config", "password", "", "JAAS text with the `user_NAME` options of Kafka's `PlainLoginModule`, or with the `ssl.` options of its `OAuthBearerLoginModule`. " +
		"The users of one listener are in `listener.name.NAME.plain.sasl.jaas.config`, or in the file that `KAFKA_OPTS=-Djava.security.auth.login.config=FILE` names. On such a listener, stored users must use SCRAM. " +
		"Without a prefix, the property defines users of all listeners, unless every listener has its own. " +
		"A missing final semicolon or missing quotes cause only a warning.", ""},
	{"oncelog.user.NAME", "password", "", "Password of the user NAME on all listeners, such as the first administrator.", ""},
	{"client.users", "list", "", "Names of users of all listeners, as in `KAFKA_CLIENT_USERS` of Bitnami's Kafka image.", ""},
	{"client.passwords", "password", "", "Passwords of `client.users`, in the same order.", ""},
	{"connections.max.reauth.ms", "integer", "0", "Time after which a client must authenticate again. 0 means never. A session also ends when its token expires.", "If it differs between the password mechanisms of a listener, oncelog applies the shortest time to all of them."},
	{"authorizer.class.name", "string", "", "Set it to `org.apache.kafka.metadata.authorizer.StandardAuthorizer` to enforce ACLs.", "Custom classes are not supported."},
	{"super.users", "list", "", "Principals that may do everything, separated by semicolons.", "`User:ANONYMOUS` also confirms a start without the authorizer or the passwords that the store has had."},
	{"allow.everyone.if.no.acl.found", "boolean", "false", "Allow all access to resources that have no ACL.", ""},
}

var clusterProperties = []Description{
	{"oncelog.cluster", "list", "", "All nodes with their node-to-node addresses, as `1=HOST:PORT,2=HOST:PORT,...`.", ""},
	{"oncelog.cluster.key", "string", "", "File from `oncelog cluster key`. With `oncelog.cluster.ca`, the file with this node's own key and certificate.", ""},
	{"oncelog.cluster.ca", "string", "", "PEM file with the authorities that sign the certificates of the nodes.", ""},
	{"oncelog.cluster.plaintext", "boolean", "false", "Accept other nodes from any address without TLS.", ""},
	{"oncelog.cluster.listen", "string", "", "Address to listen on for other nodes, if the node's address in the list is not local, as in a container.", ""},
	{"oncelog.cluster.copy.bytes.per.second", "integer", "104857600", "Rate limit for the data that this node sends to nodes that are catching up, and to backups. A node that is catching up gets the current writes on top of it, and has no limit while no majority is in sync.", ""},
	{"oncelog.cluster.free.bytes.min", "integer", "536870912", "Free disk space below which the cluster refuses new records. Deleting still works.", ""},
	{clusterBufferProperty, "integer", "134217728", "Approximate memory for the records that are being replicated, from 16 MiB to 128 MiB." + shrinks, ""},
}

var monitoringProperties = []Description{
	{"oncelog.admin.address", "string", "", "HTTP address for the status page, metrics, health checks and profiles. It has no authentication.", ""},
	{"oncelog.admin.url", "string", "", "URL of this node's status page, to which the other nodes of a cluster link. " +
		"The default is the admin address, with the host from `oncelog.cluster` if it listens on all interfaces.", ""},
	{"oncelog.admin.profiles", "boolean", "true", "Serve the profiles and the other routes below `/debug/`, which `oncelog debug bundle` reads, to other machines. The default is false if only `--default-admin` set the address, as in the container image.", ""},
	{"oncelog.log.level", "string", "info", "`debug`, `info`, `warn` or `error`.", ""},
	{"oncelog.log.format", "string", "text", "`text` or `json`.", ""},
}
