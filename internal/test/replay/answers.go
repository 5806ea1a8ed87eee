package replay

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// How the fields of responses are compared.
var (
	// notCompared are fields that clients cannot rely on, or that differ between brokers.
	notCompared = set("Version", "UnknownTags", "ThrottleMillis", "ErrorMessage", "AcknowledgeErrorMessage", "Host", "Port", "Rack", "ClientHost", "ClusterID", "Brokers",
		"TotalBytes", "UsableBytes", "Size", "Dir", "FinalizedFeaturesEpoch",
		"HeartbeatIntervalMillis")
	// rights are compared only in strict recordings.
	rights = set("AuthorizedOperations", "ClusterAuthorizedOperations")
	// declared are timestamps. The recording sets them, or the broker's clock.
	declared = set("Timestamp", "LogAppendTime", "LogAppendTimeMillis", "StartTimestamp", "LastTimestamp")
	epochs   = set("LeaderEpoch", "CoordinatorEpoch")
	brokers  = set("NodeID", "Leader", "ControllerID", "Replicas", "ISR")
	// always are compared even if they have their default value.
	always = set("ErrorCode", "BaseOffset", "HighWatermark", "LastStableOffset", "LogStartOffset", "Offset", "ProducerID", "ProducerEpoch",
		"LowWatermark", "State", "Generation", "MemberEpoch", "LastSequence", "CurrentTxnStartOffset", "Partition", "CoordinatorEpoch",
		"RelativeOffset")
	// order lists the fields by which the elements of a list are sorted.
	order = []string{"Topic", "Name", "Group", "GroupID", "TransactionalID", "InstanceID", "Partition", "ProducerID", "FirstOffset", "MemberID", "TopicID", "ErrorCode"}
	// positional are the APIs whose results belong to the elements of the request by position.
	positional = set("CreateACLs", "DeleteACLs")
)

func set(names ...string) map[string]bool {
	m := map[string]bool{}
	for _, n := range names {
		m[n] = true
	}
	return m
}

// describer converts one response to the form of the recordings.
type describer struct {
	*names
	api     string
	conn    string // the name that the step gives its connection
	strict  bool
	ignored []any // names of fields
}

func (d *describer) response(resp kmsg.Response) Object {
	return d.object(reflect.ValueOf(resp).Elem())
}

// object converts a struct. The result has only those fields that differ from their default.
func (d *describer) object(v reflect.Value) Object {
	fresh := reflect.New(v.Type())
	defaults(fresh)
	o := Object{}
	described := v.FieldByName("StartTimestamp").IsValid() // the description of a transactional id; with an error its other fields are not compared
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, v.Field(i)
		switch {
		case notCompared[name], rights[name] && !d.strict, slices.Contains(d.ignored, any(name)):
		case described && v.FieldByName("ErrorCode").Int() != 0 && name != "ErrorCode" && name != "TransactionalID":
		case name == "RecordBatches", name == "Records":
			o[name] = d.describe(field.Bytes())
		case d.strict && name == "Topics":
			if topics := d.list(name, mergeTopics(field)); len(topics) > 0 {
				o[name] = topics
			}
		case always[name] || !d.same(name, field, fresh.Elem().Field(i)):
			o[name] = d.field(name, field)
		}
	}
	return o
}

// same reports whether a field has its default value. Where Kafka sends both null and an empty
// list for "none", clients read both.
func (d *describer) same(name string, a, b reflect.Value) bool {
	if (!d.strict || name == "AbortedTransactions" || name == "Configs") && a.Kind() == reflect.Slice && a.Len() == 0 && b.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

func (d *describer) field(name string, v reflect.Value) any {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return d.field(name, v.Elem())
	case reflect.Bool:
		return v.Bool()
	case reflect.String:
		if name == "MemberID" || name == "LeaderID" {
			return d.member(v.String())
		}
		return d.words(v.String())
	case reflect.Array:
		return d.topicID(v.Interface().([16]byte))
	case reflect.Struct:
		return d.object(v)
	case reflect.Float64:
		return fmt.Sprint(v.Float())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return d.describeBytes(v.Bytes())
		}
		return d.list(name, v)
	}
	return d.integer(name, v.Int())
}

// list converts a slice, and sorts it. Topics are converted in the order of their names, so
// that the variables of their ids do not depend on the order of the response.
func (d *describer) list(name string, v reflect.Value) []any {
	elements := make([]reflect.Value, v.Len())
	for i := range elements {
		elements[i] = v.Index(i)
	}
	slices.SortStableFunc(elements, func(a, b reflect.Value) int { return strings.Compare(topicOf(a), topicOf(b)) })
	list := []any{}
	for _, e := range elements {
		list = append(list, d.field(name, e))
	}
	if name != "Results" || !positional[d.api] {
		slices.SortStableFunc(list, d.compareElements)
	}
	return list
}

// topicOf returns the name of the topic that an element of a list is about, or "".
func topicOf(e reflect.Value) string {
	if e.Kind() != reflect.Struct {
		return ""
	}
	if name := reflect.Indirect(e.FieldByName("Topic")); name.IsValid() {
		return name.String()
	}
	return ""
}

// mergeTopics returns a list of topics in which each has all its partitions in one element, and
// none is without partitions. That is the same to a client. Topics with a result of their own
// stay as they are.
func mergeTopics(topics reflect.Value) reflect.Value {
	if _, own := topics.Type().Elem().FieldByName("ErrorCode"); own {
		return topics
	}
	merged, at := reflect.Zero(topics.Type()), map[string]int{}
	for i := range topics.Len() {
		t := topics.Index(i)
		key, partitions := fmt.Sprint(topicOf(t), t.FieldByName("TopicID")), t.FieldByName("Partitions")
		if first, known := at[key]; known {
			all := merged.Index(first).FieldByName("Partitions")
			all.Set(reflect.AppendSlice(all, partitions))
		} else if partitions.Len() > 0 {
			at[key], merged = merged.Len(), reflect.Append(merged, t)
		}
	}
	return merged
}

func (d *describer) integer(name string, i int64) any {
	switch {
	case name == "ProducerID" && i >= 0:
		return d.variable("$pid", i)
	case strings.HasPrefix(d.api, "ConsumerGroup") && i > 0 && (name == "MemberEpoch" || name == "Epoch" || name == "AssignmentEpoch"):
		return d.variable("$e", i)
	case d.api == "ShareGroupHeartbeat" && i > 0 && name == "MemberEpoch":
		d.numbers["$latest"+d.conn] = i
		return "$latest" + d.conn
	case name == "SessionID" && i > 0:
		return d.variable("$session", i)
	case brokers[name] && i == brokerID:
		return "$broker"
	case declared[name]:
		return d.time(i)
	case d.strict && d.api == "OffsetFetch": // its leader epochs are those that the client committed
	case epochs[name] && i >= 0:
		return "<epoch>"
	}
	return i
}

// compareElements compares two elements by the fields in order. In strict recordings all
// other fields follow.
func (d *describer) compareElements(a, b any) int {
	x, isObject := a.(Object)
	y, _ := b.(Object)
	if !isObject {
		return compareValues(a, b)
	}
	for _, name := range order {
		v, ok := x[name]
		w, isToo := y[name]
		if d.strict && name == "ErrorCode" {
			break
		}
		if c := compareValues(v, w); (ok && isToo || d.strict) && c != 0 {
			return c
		}
	}
	if !d.strict {
		return 0
	}
	for _, name := range strictOrder {
		if c := compareValues(x[name], y[name]); c != 0 {
			return c
		}
	}
	return compareValues(a, b)
}

// strictOrder lists further fields that identify elements.
var strictOrder = []string{"ResourceType", "ResourceName", "User", "Key", "Feature", "baseOffset"}

func compareValues(a, b any) int {
	i, isNumber := a.(int64)
	j, isToo := b.(int64)
	if isNumber && isToo {
		return cmp.Compare(i, j)
	}
	return strings.Compare(fmt.Sprint(a), fmt.Sprint(b))
}

// brokerID is the id of the broker, $broker in the recordings.
const brokerID = 1

// variable returns the variable of an id. The first one with a prefix is $pid1, the next $pid2.
func (n *names) variable(prefix string, id int64) string {
	count := 1
	for name, v := range n.numbers {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if v == id {
			return name
		}
		count++
	}
	for name, v := range n.numbers { // the recording computed this id from another
		if prefix == "$pid" && strings.HasPrefix(name, prefix) && id > v && (id-v)%1_000_000 == 0 {
			return fmt.Sprintf("%s+%d", name, id-v)
		}
	}
	name := fmt.Sprint(prefix, count)
	n.numbers[name] = id
	return name
}

// time returns a timestamp of the recording relative to $now, and "<time>" for one of a
// clock.
func (n *names) time(ms int64) any {
	const long, future = 10_000_000, 3_600_000
	switch {
	case ms < n.start-long:
		return ms
	case ms < n.start:
		return fmt.Sprintf("$now-%d", n.start-ms)
	case ms > n.start+future:
		return fmt.Sprintf("$now+%d", ms-n.start)
	}
	return "<time>"
}

// topicID returns the variable of a topic id: $t.id for one that the recording has made, else
// $topic1, $topic2.
func (n *names) topicID(id [16]byte) string {
	for name, v := range n.ids {
		if v == id {
			return name
		}
	}
	count := 1
	for name := range n.ids {
		if strings.HasPrefix(name, "$topic") {
			count++
		}
	}
	name := fmt.Sprint("$topic", count)
	n.ids[name] = id
	return name
}
