package serve

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// property is a row of the table of properties.
type property struct {
	name string
	// apply reads a value that is not empty, or records its problem. nil: see the comment in the table.
	apply func(settings.Value)
}

// effective returns the properties that have an effect. Of several for one option the last counts.
func (s *serving) effective() []property {
	const ms = time.Millisecond
	o := &s.options
	return slices.Concat(s.topicDefaults(), s.buffers(), s.limits(), s.cleaner(), s.groups(), s.shares(), s.tierRows(), oauthRows(), []property{
		{"log.dir", s.setDir},
		{"log.dirs", s.setDirs},
		{"metadata.log.dir", s.setMetadataDir},
		{"broker.id", s.setNode},
		{"node.id", s.setNode},
		{"broker.rack", s.setRack},
		{"oncelog.topics", s.setTopics},
		{timersProperty, s.setTimers},
		{"delete.topic.enable", func(v settings.Value) { o.KeepTopics = v.Choice("true", "false") == "false" }},
		{"num.partitions", orDefault(number(1, &o.Partitions))},
		{"auto.create.topics.enable", boolean(&o.AutoCreateTopics)},
		{"log.retention.check.interval.ms", orDefault(duration(1, ms, &o.Store.RetentionInterval))},
		{"oncelog.erasure.ms", orDefault(duration(15_000, ms, &o.Store.ErasureTime))},
		{"offsets.retention.minutes", orDefault(duration(1, time.Minute, &o.Store.OffsetsRetention))},
		{"producer.id.expiration.ms", orDefault(duration(1, ms, &o.Store.ProducerExpiration))},
		{"transaction.max.timeout.ms", orDefault(duration(1, ms, &o.Store.Transactions.TimeoutMax))},
		{"transactional.id.expiration.ms", orDefault(duration(1, ms, &o.Store.Transactions.Expiration))},
		{"transaction.version", func(v settings.Value) { o.Store.Transactions.TV1 = v.Choice("1", "2") == "1" }},

		{requestProperty, orDefault(number(1<<10, &o.RequestBytesMax))},
		{"queued.max.request.bytes", orNoLimit(orDefault(number(1, &o.MemoryMax)))},
		{socketProperty, s.setSocketBuffer},
		{"max.connections", number(1, &o.ConnectionsMax)},
		{"max.connections.per.ip.overrides", s.setLimitsOfHosts},
		{"max.connections.per.ip", s.setLimitOfHost},
		{"connections.max.idle.ms", orNoLimit(orDefault(duration(1, ms, &o.IdleMax)))},

		{"quota.window.num", number(1, &o.Quotas.Windows)},
		{"quota.window.size.seconds", duration(1, time.Second, &o.Quotas.WindowSize)},
		{"controller.quota.window.num", number(1, &o.Quotas.ControllerWindows)},
		{"controller.quota.window.size.seconds", duration(1, time.Second, &o.Quotas.ControllerWindowSize)},

		{"authorizer.class.name", s.setAuthorizer},
		{"super.users", s.setSuperUsers},
		{"allow.everyone.if.no.acl.found", boolean(&o.Access.AllowWithoutRule)},

		{"oncelog.take.over", s.setTakeOver},
		{"oncelog.durability", s.setDurability},
		{"oncelog.pread", boolean(&o.Store.Pread)},
		{"oncelog.mapped.bytes", orDefault(func(v settings.Value) { o.Store.MappedBytes, _ = v.Number(16 << 20) })},
		{"oncelog.virtual.brokers", orDefault(number(1, &o.VirtualBrokers))},
		{"oncelog.any.replication", boolean(&o.AnyReplication)},
		{"oncelog.admin.address", s.setAdmin},
		{"oncelog.admin.url", nil},      // setStatusURL reads it
		{"oncelog.admin.profiles", nil}, // configure reads it
		{"oncelog.memory", boolean(&s.memory)},
		{"oncelog.log.level", s.log.setLevel},
		{"oncelog.log.format", s.log.setFormat},

		// setListeners reads these, and those with "listener.name.NAME." before them.
		{"listeners", nil}, {"advertised.listeners", nil}, {"listener.security.protocol.map", nil}, {"controller.listener.names", nil},
		{"sasl.enabled.mechanisms", nil}, {"sasl.jaas.config", nil}, {"connections.max.reauth.ms", nil},
		{"ssl.keystore.type", nil}, {"ssl.keystore.location", nil}, {"ssl.keystore.key", nil}, {"ssl.keystore.certificate.chain", nil},
		{"ssl.truststore.type", nil}, {"ssl.truststore.location", nil}, {"ssl.truststore.certificates", nil},
		{"ssl.client.auth", nil}, {"ssl.enabled.protocols", nil}, {"ssl.cipher.suites", nil}, {"ssl.principal.mapping.rules", nil},
		{"ssl.keystore.password", nil}, {"ssl.truststore.password", nil}, {"ssl.key.password", nil},
		// setCluster reads these.
		{"oncelog.cluster", nil}, {"oncelog.cluster.key", nil}, {"oncelog.cluster.ca", nil}, {"oncelog.cluster.plaintext", nil}, {"oncelog.cluster.listen", nil},
		{"oncelog.cluster.copy.bytes.per.second", nil}, {"oncelog.cluster.free.bytes.min", nil}, {clusterBufferProperty, nil},
		// setUsers reads these.
		{"client.users", nil}, {"client.passwords", nil},
	})
}

// groups returns the properties of consumer groups.
func (s *serving) groups() []property {
	const ms = time.Millisecond
	o := &s.options
	return []property{
		{"group.initial.rebalance.delay.ms", duration(0, ms, &o.Groups.InitialDelay)},
		{"group.max.size", orDefault(number(1, &o.Groups.MembersMax))},
		{"group.min.session.timeout.ms", func(v settings.Value) {
			duration(0, ms, &o.Groups.SessionMin)(v)
			o.Groups.SessionMin = max(o.Groups.SessionMin, 1) // 0 would be the default
		}},
		{"group.max.session.timeout.ms", orDefault(duration(1, ms, &o.Groups.SessionMax))},
		{"group.consumer.session.timeout.ms", orDefault(duration(1, ms, &o.Groups.Session))},
		{"group.consumer.heartbeat.interval.ms", orDefault(duration(1, ms, &o.Groups.Heartbeat))},
		{"group.consumer.min.session.timeout.ms", orDefault(duration(1, ms, &o.Groups.OwnSessionMin))},
		{"group.consumer.max.session.timeout.ms", orDefault(duration(1, ms, &o.Groups.OwnSessionMax))},
		{"group.consumer.min.heartbeat.interval.ms", orDefault(duration(1, ms, &o.Groups.OwnHeartbeatMin))},
		{"group.consumer.max.heartbeat.interval.ms", orDefault(duration(1, ms, &o.Groups.OwnHeartbeatMax))},
	}
}

// topicDefaults returns the properties for the configurations of topics that do not set them.
func (s *serving) topicDefaults() []property {
	return []property{
		{"compression.gzip.level", s.topic("compression.gzip.level")},
		{"compression.lz4.level", s.topic("compression.lz4.level")},
		{"compression.zstd.level", s.topic("compression.zstd.level")},
		{"compression.type", s.topic("compression.type")},
		{"log.cleaner.delete.retention.ms", s.topic("delete.retention.ms")},
		{"log.cleaner.max.compaction.lag.ms", s.topic("max.compaction.lag.ms")},
		{"log.cleaner.min.cleanable.ratio", s.topic("min.cleanable.dirty.ratio")},
		{"log.cleaner.min.compaction.lag.ms", s.topic("min.compaction.lag.ms")},
		{"log.cleanup.policy", s.topic("cleanup.policy")},
		{"log.flush.interval.messages", s.topic("flush.messages")},
		{"log.flush.interval.ms", s.topic("flush.ms")},
		{"log.index.interval.bytes", s.topic("index.interval.bytes")},
		{"log.index.size.max.bytes", s.topic("segment.index.bytes")},
		{"log.local.retention.bytes", s.topic("local.retention.bytes")},
		{"log.local.retention.ms", s.topic("local.retention.ms")},
		{"log.message.timestamp.after.max.ms", s.topic("message.timestamp.after.max.ms")},
		{"log.message.timestamp.before.max.ms", s.topic("message.timestamp.before.max.ms")},
		{"log.message.timestamp.type", s.topic("message.timestamp.type")},
		{"log.preallocate", s.topic("preallocate")},
		{"log.remote.copy.lag.bytes", s.topic("remote.copy.lag.bytes")},
		{"log.remote.copy.lag.ms", s.topic("remote.copy.lag.ms")},
		{"log.retention.bytes", s.topic("retention.bytes")},
		{"log.retention.hours", s.topicTime("retention.ms", time.Hour)},
		{"log.retention.minutes", s.topicTime("retention.ms", time.Minute)},
		{"log.retention.ms", s.topicTime("retention.ms", time.Millisecond)},
		{"log.roll.hours", s.topicTime("segment.ms", time.Hour)},
		{"log.roll.ms", s.topicTime("segment.ms", time.Millisecond)},
		{"log.roll.jitter.hours", s.topicTime("segment.jitter.ms", time.Hour)},
		{"log.roll.jitter.ms", s.topic("segment.jitter.ms")},
		{"log.segment.bytes", s.topic("segment.bytes")},
		{"log.segment.delete.delay.ms", s.topic("file.delete.delay.ms")},
		{topicconfig.RecordMaxKey, s.topic(topicconfig.RecordMaxKey)},
		{"message.max.bytes", s.topic("max.message.bytes")},
		{"min.insync.replicas", s.topic("min.insync.replicas")},
		{"unclean.leader.election.enable", s.topic("unclean.leader.election.enable")},
	}
}

// protecting are the beginnings of names of properties that protect something. Such a property must
// have an effect, or be in ineffective.
var protecting = []string{"ssl.", "sasl.", "tls.", "security.", "listener", "authorizer.", "super.", "principal.", "delegation.",
	"allow.everyone.", "delete.topic", "max.connection", "oncelog."}

// protects reports whether a name is meant as such a property, also in a wrong spelling: in upper
// case, as a variable, or behind an invisible character.
func protects(name string) bool {
	name = plainName(name)
	return slices.ContainsFunc(protecting, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// ineffective has the properties without an effect that may protect something. apply refuses a value
// with which Kafka would protect more.
var ineffective = []property{
	{"alter.config.policy.class.name", only()},
	{"create.topic.policy.class.name", only()},
	{"client.quota.callback.class", only()},
	{"quota.producer.default", atLeast(math.MaxInt64)},
	{"quota.consumer.default", atLeast(math.MaxInt64)},
	{"max.connection.creation.rate", atLeast(math.MaxInt32)},
	{"sasl.server.max.receive.size", atLeast(512 << 10)},
	{"connection.failed.authentication.delay.ms", atMost(100)},
	{"principal.builder.class", only("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")},
	{handlerProperty, only(serverHandlers...)},
	{"ssl.engine.factory.class", only("org.apache.kafka.common.security.ssl.DefaultSslEngineFactory")},

	// These concern connections between brokers, Java's implementation, stores that are not read, or
	// mechanisms and tokens that cannot be enabled.
	{"security.inter.broker.protocol", nil}, {"sasl.mechanism.inter.broker.protocol", nil}, {"sasl.mechanism.controller.protocol", nil},
	{"sasl.client.callback.handler.class", nil}, {"sasl.login.", nil}, {"ssl.endpoint.identification.algorithm", nil},
	{"security.providers", nil}, {"ssl.provider", nil}, {"ssl.protocol", nil}, {"ssl.secure.random.implementation", nil},
	{"ssl.keymanager.algorithm", nil}, {"ssl.trustmanager.algorithm", nil}, {"ssl.allow.", nil}, {"num.network.threads", nil},
	{"ssl.keystore.credentials", nil}, {"ssl.truststore.credentials", nil}, {"ssl.key.credentials", nil},
	{"tls.type", nil}, {"sasl.kerberos.", nil}, {"sasl.oauthbearer.", nil}, {"delegation.token.expiry.", nil}, {"delegation.token.max.lifetime.ms", nil},
}

// matches reports whether the row is for a name, which may have a listener and a mechanism before it.
// A row whose name ends with a dot is for all names that begin so.
func (p property) matches(name string) bool {
	if strings.HasPrefix(name, listenerPrefix) {
		return strings.HasSuffix(name, "."+p.name) || strings.HasSuffix(p.name, ".") && strings.Contains(name, "."+p.name)
	}
	return name == p.name || strings.HasSuffix(p.name, ".") && strings.HasPrefix(name, p.name)
}

func number(least int64, into *int) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(least); ok {
			*into = int(min(n, math.MaxInt))
		}
	}
}

// unlimited stands for no limit, in bytes or milliseconds. Sums with it do not overflow.
const unlimited = 1 << 42

func duration(least int64, unit time.Duration, into *time.Duration) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(least); ok {
			*into = time.Duration(min(n, int64(unlimited*time.Millisecond/unit))) * unit
		}
	}
}

// orDefault takes 0 as the default. It is not for limits of connections, where 0 admits no client
// in Kafka.
func orDefault(apply func(settings.Value)) func(settings.Value) {
	return func(v settings.Value) {
		if n, err := strconv.ParseInt(v.Text, 10, 64); err == nil && n == 0 {
			v.Warn("is 0, which stands for its default")
			return
		}
		apply(v)
	}
}

// orNoLimit takes a negative number as no limit, as Kafka does.
func orNoLimit(apply func(settings.Value)) func(settings.Value) {
	return func(v settings.Value) {
		if n, err := strconv.ParseInt(v.Text, 10, 64); err == nil && n < 0 {
			v.Text = strconv.FormatInt(unlimited, 10)
		}
		apply(v)
	}
}

func boolean(into *bool) func(settings.Value) {
	return func(v settings.Value) { *into = v.Choice("true", "false") == "true" }
}

// unsupported is the problem of a property that would be a protection in Kafka.
const unsupported = "is not supported: remove it if nothing depends on it"

// only refuses all values but these.
func only(harmless ...string) func(settings.Value) {
	return func(v settings.Value) {
		if !slices.Contains(harmless, v.Text) {
			v.Refuse(unsupported)
		}
	}
}

func atLeast(least int64) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(math.MinInt64); ok && n < least {
			v.Refuse("below %d "+unsupported, least)
		}
	}
}

func atMost(most int64) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(0); ok && n > most {
			v.Refuse("above %d "+unsupported, most)
		}
	}
}

// topic sets a configuration of all topics. Startup names it if it is only shown to clients.
func (s *serving) topic(name string) func(settings.Value) {
	return func(v settings.Value) {
		if check(broker.Options{Topics: map[string]string{name: v.Text}}, v) {
			s.options.Topics[name] = v.Text
		}
		if topicconfig.Find(name).Ignored() {
			s.ignored = append(s.ignored, v.Title())
		}
	}
}

// topicTime sets a configuration in milliseconds from a time in units. A negative one is no limit.
func (s *serving) topicTime(name string, unit time.Duration) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(math.MinInt64); ok {
			if v.Text = "-1"; n >= 0 {
				v.Text = strconv.FormatInt(min(n, math.MaxInt64/unit.Milliseconds())*unit.Milliseconds(), 10)
			}
			s.topic(name)(v)
		}
	}
}

func (s *serving) setDurability(v settings.Value) {
	s.options.Store.Durability = oncelog.DurabilityFsync
	if v.Choice(oncelog.DurabilityFsync.String(), oncelog.DurabilityOS.String()) == oncelog.DurabilityOS.String() {
		s.options.Store.Durability = oncelog.DurabilityOS
	}
}

// setNode sets the id of the broker. In Kafka -1 stands for none.
func (s *serving) setNode(v settings.Value) {
	if n, ok := v.Number(-1); ok && n >= 0 {
		if id := new(int(min(n, math.MaxInt32))); check(broker.Options{NodeID: id}, v) {
			s.options.NodeID = id
		}
	}
}

func (s *serving) setRack(v settings.Value) {
	if check(broker.Options{Rack: v.Text}, v) {
		s.options.Rack = v.Text
	}
}

func (s *serving) setTakeOver(v settings.Value) {
	choices := map[string]oncelog.TakeOver{"auto": oncelog.TakeOverAuto, "force": oncelog.TakeOverForce, "never": oncelog.TakeOverNever}
	s.options.TakeOver = choices[v.Choice("auto", "force", "never")]
}
