// Package topicconfig is the configuration of topics by Kafka's names. It does no I/O.
//
// A topic stores what was set for it, its Settings. What is in effect is a function of these and
// the Defaults of the broker: Settings.Value. Settings.Apply writes the result into the fields of
// the store's configuration, so that it also holds for programs that open the directory without
// a broker. Of is the way back; it counts what a program wrote into these fields as set.
package topicconfig

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// Kind is the type of a configuration, with its number in DescribeConfigs.
type Kind int8

// The types of configurations.
const (
	Bool   Kind = 1
	String Kind = 2
	Int    Kind = 3
	Long   Kind = 5
	Double Kind = 6
	List   Kind = 7
)

// Key is a configuration of topics.
type Key struct {
	Name     string
	Broker   string // the property of brokers that has its default; "": there is none
	Kind     Kind
	Standard string // Kafka's default
	// Derived is set if Kafka's brokers have no default under the name Broker, and derive it
	// from another property, such as one in hours.
	Derived bool
	Retired bool // Kafka 4 has dropped it; older clients may set it
	Recent  bool // Kafka has added it after 4.1; DescribeConfigs lists it only where it is set
	Level   int  // the feature level from which all nodes of a cluster know it

	valid func(value string) (want string) // returns "" for a possible value; nil: all are
}

// Names of keys that other rules refer to.
const (
	policyKey         = "cleanup.policy"
	retentionKey      = "retention.ms"
	retentionBytesKey = "retention.bytes"
	lagMinKey         = "min.compaction.lag.ms"
	lagMaxKey         = "max.compaction.lag.ms"
	SegmentBytesKey   = "segment.bytes"
	DeadLettersKey    = "errors.deadletterqueue.group.enable"
	RecordMaxKey      = "max.decompressed.message.bytes"
)

const maxLong = "9223372036854775807"

// Keys are the configurations that Kafka knows, sorted by name.
var Keys = []Key{
	{Name: policyKey, Broker: "log.cleanup.policy", Kind: List, Standard: "delete", valid: oneOf("delete", "compact")},
	{Name: "compression.gzip.level", Broker: "compression.gzip.level", Kind: Int, Standard: "-1", valid: oneOf("-1", "1", "2", "3", "4", "5", "6", "7", "8", "9")},
	{Name: "compression.lz4.level", Broker: "compression.lz4.level", Kind: Int, Standard: "9", valid: between(1, 17)},
	{Name: "compression.type", Broker: "compression.type", Kind: String, Standard: "producer", valid: oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")},
	{Name: "compression.zstd.level", Broker: "compression.zstd.level", Kind: Int, Standard: "3", valid: between(-131072, 22)},
	{Name: "delete.retention.ms", Broker: "log.cleaner.delete.retention.ms", Kind: Long, Standard: "86400000", valid: atLeast(0)},
	{Name: DeadLettersKey, Kind: Bool, Standard: "false", Recent: true},
	{Name: "file.delete.delay.ms", Broker: "log.segment.delete.delay.ms", Kind: Long, Standard: "60000", valid: atLeast(0)},
	{Name: "flush.messages", Broker: "log.flush.interval.messages", Kind: Long, Standard: maxLong, valid: atLeast(1)},
	{Name: "flush.ms", Broker: "log.flush.interval.ms", Kind: Long, Standard: maxLong, Derived: true, valid: atLeast(0)},
	{Name: "follower.replication.throttled.replicas", Kind: List, valid: replicas},
	{Name: "index.interval.bytes", Broker: "log.index.interval.bytes", Kind: Int, Standard: "4096", valid: atLeast(0)},
	{Name: "leader.replication.throttled.replicas", Kind: List, valid: replicas},
	{Name: localRetentionBytesKey, Broker: "log.local.retention.bytes", Kind: Long, Standard: "-2", valid: atLeast(-2)},
	{Name: localRetentionKey, Broker: "log.local.retention.ms", Kind: Long, Standard: "-2", valid: atLeast(-2)},
	{Name: lagMaxKey, Broker: "log.cleaner.max.compaction.lag.ms", Kind: Long, Standard: maxLong, valid: atLeast(1)},
	{Name: RecordMaxKey, Broker: RecordMaxKey, Kind: Int, Standard: "2147483639", Recent: true, Level: 4, valid: between(1, 2147483639)},
	{Name: "max.message.bytes", Broker: "message.max.bytes", Kind: Int, Standard: "1048588", valid: atLeast(0)},
	{Name: "message.downconversion.enable", Kind: Bool, Standard: "true", Retired: true},
	{Name: "message.format.version", Kind: String, Standard: "3.0-IV1", Retired: true},
	{Name: "message.timestamp.after.max.ms", Broker: "log.message.timestamp.after.max.ms", Kind: Long, Standard: "3600000", valid: atLeast(0)},
	{Name: "message.timestamp.before.max.ms", Broker: "log.message.timestamp.before.max.ms", Kind: Long, Standard: maxLong, valid: atLeast(0)},
	{Name: "message.timestamp.type", Broker: "log.message.timestamp.type", Kind: String, Standard: "CreateTime", valid: oneOf("CreateTime", "LogAppendTime")},
	{Name: "min.cleanable.dirty.ratio", Broker: "log.cleaner.min.cleanable.ratio", Kind: Double, Standard: "0.5"},
	{Name: lagMinKey, Broker: "log.cleaner.min.compaction.lag.ms", Kind: Long, Standard: "0", valid: atLeast(0)},
	{Name: "min.insync.replicas", Broker: "min.insync.replicas", Kind: Int, Standard: "1", valid: atLeast(1)},
	{Name: "preallocate", Broker: "log.preallocate", Kind: Bool, Standard: "false"},
	{Name: "remote.copy.lag.bytes", Broker: "log.remote.copy.lag.bytes", Kind: Long, Standard: "-1", Recent: true, Level: 4, valid: atLeast(-1)},
	{Name: "remote.copy.lag.ms", Broker: "log.remote.copy.lag.ms", Kind: Long, Standard: "0", Recent: true, Level: 4, valid: atLeast(-1)},
	{Name: pausedKey, Kind: Bool, Standard: "false"},
	{Name: deleteOnDisableKey, Kind: Bool, Standard: "false"},
	{Name: tieredKey, Kind: Bool, Standard: "false"},
	{Name: retentionBytesKey, Broker: "log.retention.bytes", Kind: Long, Standard: "-1"},
	{Name: retentionKey, Broker: "log.retention.ms", Kind: Long, Standard: "604800000", Derived: true, valid: atLeast(-1)},
	{Name: SegmentBytesKey, Broker: "log.segment.bytes", Kind: Int, Standard: "1073741824", valid: atLeast(14)},
	{Name: "segment.index.bytes", Broker: "log.index.size.max.bytes", Kind: Int, Standard: "10485760", valid: atLeast(4)},
	{Name: "segment.jitter.ms", Broker: "log.roll.jitter.ms", Kind: Long, Standard: "0", Derived: true, valid: atLeast(0)},
	{Name: "segment.ms", Broker: "log.roll.ms", Kind: Long, Standard: "604800000", Derived: true, valid: atLeast(1)},
	{Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", Kind: Bool, Standard: "false"},
}

// Find returns the key of that name, or nil if Kafka has none.
func Find(name string) *Key {
	i, found := slices.BinarySearchFunc(Keys, name, func(k Key, name string) int { return strings.Compare(k.Name, name) })
	if !found {
		return nil
	}
	return &Keys[i]
}

// FindOfBroker returns the key whose default a property of brokers has, or nil.
func FindOfBroker(property string) *Key {
	i := slices.IndexFunc(Keys, func(k Key) bool { return k.Broker == property })
	if i < 0 || property == "" {
		return nil
	}
	return &Keys[i]
}

// valueBytesMax is the longest value, as in Kafka.
const valueBytesMax = math.MaxInt16

// Parse reads a value as Kafka does, and returns it in the form in which Kafka describes it.
// Errors: catalog.ErrInvalidConfig.
func (k *Key) Parse(text string) (string, error) {
	value, want := k.read(trim(text))
	switch {
	case len(text) > valueBytesMax:
		want = fmt.Sprintf("at most %d bytes", valueBytesMax)
	case want == "" && k.valid != nil:
		want = k.valid(value)
	}
	if want == "" && k.Kind != List && k.valid != nil && (value == "" || strings.Contains(value, ",")) {
		want = "one value"
	}
	if want != "" {
		return "", fmt.Errorf("%w: %s is %.100q, want %s", catalog.ErrInvalidConfig, k.Name, text, want)
	}
	return value, nil
}

// read returns the usual form of a value, or what the type of the key requires.
func (k *Key) read(text string) (value, want string) {
	switch k.Kind {
	case Bool:
		if value = strings.ToLower(text); value != "true" && value != "false" {
			return "", "true or false"
		}
		return value, ""
	case Int, Long:
		bits := 64
		if k.Kind == Int {
			bits = 32
		}
		n, err := strconv.ParseInt(text, 10, bits)
		if err != nil {
			return "", fmt.Sprintf("a whole number of %d bits", bits)
		}
		return strconv.FormatInt(n, 10), ""
	case Double:
		return readRatio(text)
	case List:
		return strings.Join(elements(text), ","), ""
	}
	return text, ""
}

// readRatio reads and writes a number from 0 to 1 as Java does.
func readRatio(text string) (value, want string) {
	if n := len(text) - 1; n > 0 && strings.Contains("dDfF", text[n:]) {
		text = text[:n]
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || !(f >= 0 && f <= 1) || strings.Contains(text, "_") {
		return "", "a number from 0 to 1"
	}
	digits, exponent := strconv.FormatFloat(f, 'f', -1, 64), ""
	if f != 0 && f < 1e-3 {
		digits, exponent, _ = strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e-")
		exponent = "E-" + strings.TrimLeft(exponent, "0")
	}
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	return digits + exponent, ""
}

// trim removes spaces and control characters around a text, as Java does.
func trim(text string) string { return strings.TrimFunc(text, func(r rune) bool { return r <= ' ' }) }

// elements returns the elements of a list. Empty ones count, unless the whole list is empty.
func elements(text string) []string {
	if trim(text) == "" {
		return nil
	}
	list := strings.Split(text, ",")
	for i := range list {
		list[i] = trim(list[i])
	}
	return list
}

// number returns the number in a value that Parse returned.
func number(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64) // Parse has checked it
	return n
}

// oneOf accepts these values, and lists of them.
func oneOf(possible ...string) func(string) string {
	return func(value string) string {
		if slices.ContainsFunc(elements(value), func(e string) bool { return !slices.Contains(possible, e) }) {
			return strings.Join(possible, " or ")
		}
		return ""
	}
}

func atLeast(least int64) func(string) string {
	return func(value string) string {
		if number(value) < least {
			return fmt.Sprintf("at least %d", least)
		}
		return ""
	}
}

func between(least, most int64) func(string) string {
	return func(value string) string {
		if n := number(value); n < least || n > most {
			return fmt.Sprintf("%d to %d", least, most)
		}
		return ""
	}
}

var replicaList = regexp.MustCompile(`^(\*|(\d+:\d+)?(,(\d+:\d+)?)*)$`)

func replicas(value string) string {
	if !replicaList.MatchString(value) {
		return "* or a list of PARTITION:BROKER"
	}
	return ""
}
