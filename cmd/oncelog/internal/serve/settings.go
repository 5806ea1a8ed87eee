package serve

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// configuration has the properties of a broker.
type configuration struct{ *settings.Properties }

func readConfiguration(file string, environment []string) (*configuration, error) {
	p, err := settings.Read(file, environment)
	return &configuration{p}, err
}

// topicDefaults has Kafka's properties for the configurations of topics that do not set them. Of
// several for one configuration the last one counts.
var topicDefaults = []struct {
	property, topic string
	unit            int64 // 0: the value is taken as it is
}{
	{"log.cleanup.policy", "cleanup.policy", 0},
	{"compression.type", "compression.type", 0},
	{"log.cleaner.delete.retention.ms", "delete.retention.ms", 0},
	{"log.segment.delete.delay.ms", "file.delete.delay.ms", 0},
	{"log.flush.interval.messages", "flush.messages", 0},
	{"log.flush.interval.ms", "flush.ms", 0},
	{"log.index.interval.bytes", "index.interval.bytes", 0},
	{"log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms", 0},
	{"message.max.bytes", "max.message.bytes", 0},
	{"log.message.timestamp.after.max.ms", "message.timestamp.after.max.ms", 0},
	{"log.message.timestamp.before.max.ms", "message.timestamp.before.max.ms", 0},
	{"log.message.timestamp.type", "message.timestamp.type", 0},
	{"log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio", 0},
	{"log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms", 0},
	{"min.insync.replicas", "min.insync.replicas", 0},
	{"log.preallocate", "preallocate", 0},
	{"log.retention.bytes", "retention.bytes", 0},
	{"log.retention.hours", "retention.ms", 3_600_000},
	{"log.retention.minutes", "retention.ms", 60_000},
	{"log.retention.ms", "retention.ms", 1},
	{"log.segment.bytes", "segment.bytes", 0},
	{"log.index.size.max.bytes", "segment.index.bytes", 0},
	{"log.roll.jitter.ms", "segment.jitter.ms", 0},
	{"log.roll.hours", "segment.ms", 3_600_000},
	{"log.roll.ms", "segment.ms", 1},
	{"unclean.leader.election.enable", "unclean.leader.election.enable", 0},
}

// topics returns the configurations of new topics.
func (c *configuration) topics() (map[string]string, error) {
	all := map[string]string{}
	for _, d := range topicDefaults {
		value := c.Get(d.property)
		if value == "" {
			continue
		}
		if d.unit != 0 {
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return nil, c.Invalid(d.property, "a number")
			}
			if value = strconv.FormatInt(n*d.unit, 10); n < 0 { // no limit
				value = "-1"
			}
		}
		all[d.topic] = value
	}
	return all, nil
}

// apply sets the options of a run.
func (s *serving) apply(c *configuration) error {
	o := &s.options
	if s.dir = cmp.Or(c.Get("log.dirs"), c.Get("log.dir")); s.dir == "" {
		return errors.New("--data is missing: name the directory")
	}
	if len(c.List("log.dirs", ",")) > 1 && c.From["log.dirs"] != "--data" {
		return c.Invalid("log.dirs", "one directory: start an oncelog for each, or move the topics into one")
	}
	s.admin = c.Get("oncelog.admin.address")
	if dir := c.Get("metadata.log.dir"); dir != "" {
		if _, err := os.Stat(dir); err == nil { // after Kafka has served the directory
			o.Store.MetadataDir = dir
		}
	}
	var err error
	if o.Topics, err = c.topics(); err != nil {
		return err
	}
	tv := 2
	for _, err := range []error{
		c.Number("num.partitions", &o.Partitions),
		c.Flag("auto.create.topics.enable", &o.AutoCreateTopics),
		c.Number("oncelog.virtual.brokers", &o.VirtualBrokers),
		c.Flag("oncelog.any.replication", &o.AnyReplication),
		c.Number("socket.request.max.bytes", &o.RequestBytesMax),
		c.Number("queued.max.request.bytes", &o.MemoryMax),
		c.Number("max.connections", &o.ConnectionsMax),
		c.Number("max.connections.per.ip", &o.ConnectionsOfHostMax),
		c.Time("connections.max.idle.ms", time.Millisecond, &o.IdleMax),
		c.Time("connections.max.reauth.ms", time.Millisecond, &o.LoginMax),
		c.Time("group.initial.rebalance.delay.ms", time.Millisecond, &o.Groups.InitialDelay),
		c.Number("group.max.size", &o.Groups.MembersMax),
		c.Time("group.min.session.timeout.ms", time.Millisecond, &o.Groups.SessionMin),
		c.Time("group.max.session.timeout.ms", time.Millisecond, &o.Groups.SessionMax),
		c.Time("group.consumer.session.timeout.ms", time.Millisecond, &o.Groups.Session),
		c.Time("group.consumer.heartbeat.interval.ms", time.Millisecond, &o.Groups.Heartbeat),
		c.Time("log.retention.check.interval.ms", time.Millisecond, &o.Store.RetentionInterval),
		c.Time("offsets.retention.minutes", time.Minute, &o.Store.OffsetsRetention),
		c.Time("producer.id.expiration.ms", time.Millisecond, &o.Store.ProducerExpiration),
		c.Time("transaction.max.timeout.ms", time.Millisecond, &o.Store.Transactions.TimeoutMax),
		c.Time("transactional.id.expiration.ms", time.Millisecond, &o.Store.Transactions.Expiration),
		c.Number("transaction.version", &tv),
		s.applyDurability(c),
		s.applyAccess(c),
	} {
		if err != nil {
			return err
		}
	}
	if o.Store.Transactions.TV1 = tv == 1; tv != 1 && tv != 2 {
		return c.Invalid("transaction.version", "1 or 2")
	}
	if o.Listeners, err = c.listeners(); err != nil {
		return err
	}
	s.ignored = c.ignored()
	return c.refuseUnknown()
}

func (s *serving) applyDurability(c *configuration) error {
	text := c.Get("oncelog.durability")
	for _, d := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		if text == d.String() {
			s.options.Store.Durability = d
			return nil
		}
	}
	if text == "" {
		return nil
	}
	return c.Invalid("oncelog.durability", "fsync or os")
}

// applyAccess reads who may do what.
func (s *serving) applyAccess(c *configuration) error {
	s.options.Access = broker.AccessOptions{Enforce: c.Get("authorizer.class.name") != "", SuperUsers: c.List("super.users", ";")}
	if err := c.Flag("allow.everyone.if.no.acl.found", &s.options.Access.AllowWithoutRule); err != nil {
		return err
	}
	s.options.Users = map[string]string{}
	for name, value := range c.Values {
		if user, found := strings.CutPrefix(name, "oncelog.user."); found {
			s.options.Users[user] = value
			c.Used[name] = true
		}
		if strings.HasSuffix(name, "sasl.jaas.config") {
			maps.Copy(s.options.Users, jaasUsers(value))
			c.Used[name] = true
		}
	}
	return nil
}

// known are properties that count only for some listeners.
var known = []string{"ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password", "ssl.keystore.key", "ssl.keystore.certificate.chain",
	"ssl.key.password", "ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates",
	"ssl.client.auth", "ssl.enabled.protocols", "sasl.enabled.mechanisms"}

// secured are the beginnings of properties that protect something. One that is not known must not
// be ignored.
var secured = []string{"ssl.", "sasl.", "listener.name.", "authorizer.", "super.", "principal.", "oncelog.", "security.", "delegation."}

// harmless are properties with such a beginning that need not have an effect: they concern the
// connections between brokers, or how clients check a server.
var harmless = []string{"ssl.endpoint.identification.algorithm", "ssl.keymanager.algorithm", "ssl.trustmanager.algorithm", "ssl.provider",
	"ssl.secure.random.implementation", "ssl.protocol", "ssl.allow.dn.changes", "ssl.allow.san.changes", "ssl.engine.factory.class",
	"sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol", "security.inter.broker.protocol", "security.providers"}

// ignored returns the properties that have no effect, sorted.
func (c *configuration) ignored() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Values)) {
		if !c.Used[name] && c.From[name] == "" { // the environment has variables for other programs
			names = append(names, name)
		}
	}
	return names
}

// refuseUnknown returns an error for a property about security that is not known.
func (c *configuration) refuseUnknown() error {
	for _, name := range slices.Sorted(maps.Keys(c.Values)) {
		protects := slices.ContainsFunc(secured, func(p string) bool { return strings.HasPrefix(name, p) })
		short := name
		if rest, found := strings.CutPrefix(name, "listener.name."); found {
			_, short, _ = strings.Cut(rest, ".")
		}
		foreign := strings.HasPrefix(c.From[name], "ONCELOG_") // tests and scripts have such variables
		if protects && !foreign && !c.Used[name] && c.Values[name] != "" && !slices.Contains(harmless, short) && !slices.Contains(known, short) {
			return fmt.Errorf("the property %s is not supported: remove it if nothing depends on it", name)
		}
	}
	return nil
}
