package replay

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// How the fields of responses are compared.
var (
	// notCompared are fields that clients cannot rely on, or that differ between brokers.
	notCompared = set("Version", "UnknownTags", "ThrottleMillis", "ErrorMessage", "Host", "Port", "Rack", "ClientHost", "ClusterID", "Brokers",
		"AuthorizedOperations", "ClusterAuthorizedOperations", "TotalBytes", "UsableBytes", "Size", "Dir", "FinalizedFeaturesEpoch",
		"HeartbeatIntervalMillis")
	// declared are timestamps. The recording sets them, or the broker's clock.
	declared = set("Timestamp", "LogAppendTime", "LogAppendTimeMillis", "StartTimestamp", "LastTimestamp")
	epochs   = set("LeaderEpoch", "CoordinatorEpoch")
	brokers  = set("NodeID", "Leader", "ControllerID", "Replicas", "ISR")
	// always are compared even if they have their default value.
	always = set("ErrorCode", "BaseOffset", "HighWatermark", "LastStableOffset", "LogStartOffset", "Offset", "ProducerID", "ProducerEpoch",
		"LowWatermark", "State", "Generation", "MemberEpoch", "LastSequence", "CurrentTxnStartOffset", "Partition", "CoordinatorEpoch")
	// order lists the fields by which the elements of a list are sorted.
	order = []string{"Topic", "Name", "Group", "TransactionalID", "InstanceID", "Partition", "ProducerID", "FirstOffset", "MemberID", "TopicID", "ErrorCode"}
)

func set(names ...string) map[string]bool {
	m := map[string]bool{}
	for _, n := range names {
		m[n] = true
	}
	return m
}

// answer converts a response to the form of the recordings, which has only those fields
// of each struct that differ from their default.
func (n *names) answer(v reflect.Value) any {
	fresh := reflect.New(v.Type())
	defaults(fresh)
	o := object{}
	described := v.FieldByName("StartTimestamp").IsValid() // the description of a transactional id; with an error its other fields are not compared
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, v.Field(i)
		switch {
		case notCompared[name], described && v.FieldByName("ErrorCode").Int() != 0 && name != "ErrorCode" && name != "TransactionalID":
		case name == "RecordBatches":
			o[name] = n.describe(field.Bytes())
		case always[name] || !same(field, fresh.Elem().Field(i)):
			o[name] = n.field(name, field)
		}
	}
	return o
}

func same(a, b reflect.Value) bool {
	if a.Kind() == reflect.Slice && a.Len() == 0 && b.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

func (n *names) field(name string, v reflect.Value) any {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return n.field(name, v.Elem())
	case reflect.Bool:
		return v.Bool()
	case reflect.String:
		if name == "MemberID" || name == "LeaderID" {
			return n.member(v.String())
		}
		return named.ReplaceAllString(v.String(), "$$$1")
	case reflect.Array:
		return n.topicID(v.Interface().([16]byte))
	case reflect.Struct:
		return n.answer(v)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return n.describeBytes(v.Bytes())
		}
		list := []any{}
		for i := range v.Len() {
			list = append(list, n.field(name, v.Index(i)))
		}
		slices.SortStableFunc(list, compareElements)
		return list
	}
	i := v.Int()
	switch {
	case name == "ProducerID" && i >= 0:
		return n.variable("$pid", i)
	case n.memberEpochs && i > 0 && (name == "MemberEpoch" || name == "Epoch" || name == "AssignmentEpoch"):
		return n.variable("$e", i)
	case name == "SessionID" && i > 0:
		return n.variable("$session", i)
	case brokers[name] && i == brokerID:
		return "$broker"
	case declared[name]:
		return n.time(i)
	case epochs[name] && i >= 0:
		return "<epoch>"
	}
	return i
}

// compareElements compares two elements by the fields in order.
func compareElements(a, b any) int {
	x, isObject := a.(object)
	y, _ := b.(object)
	if !isObject {
		return compareValues(a, b)
	}
	for _, name := range order {
		v, ok := x[name]
		w, isToo := y[name]
		if c := compareValues(v, w); ok && isToo && c != 0 {
			return c
		}
	}
	return 0
}

func compareValues(a, b any) int {
	i, isNumber := a.(int64)
	j, isToo := b.(int64)
	if isNumber && isToo {
		return int(min(max(i-j, -1), 1))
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

// difference is a difference between the store's response and Kafka's.
type difference struct {
	path      string
	want, got any
}

// is reports whether the difference is in that field.
func (d difference) is(field string) bool { return strings.HasSuffix(d.path, "."+field) }

func (d difference) String() string { return fmt.Sprintf("%s: want %v, got %v", d.path, d.want, d.got) }

// compare returns the differences. A missing field equals an empty list.
func compare(path string, want, got any) (all []difference) {
	switch w := want.(type) {
	case object:
		g, ok := got.(object)
		if !ok {
			return []difference{{path, want, got}}
		}
		both := maps.Clone(w)
		maps.Copy(both, g)
		for _, name := range slices.Sorted(maps.Keys(both)) {
			x, y := w[name], g[name]
			if x == nil && isEmpty(y) || y == nil && isEmpty(x) {
				continue
			}
			all = append(all, compare(path+"."+name, x, y)...)
		}
		return all
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(w) {
			return []difference{{path, want, got}}
		}
		for i := range w {
			all = append(all, compare(fmt.Sprintf("%s[%d]", path, i), w[i], g[i])...)
		}
		return all
	}
	if want == "<any>" || reflect.DeepEqual(want, got) {
		return nil
	}
	return []difference{{path, want, got}}
}

func isEmpty(v any) bool {
	list, ok := v.([]any)
	return v == nil || v == "" || ok && len(list) == 0
}

// hasCode reports whether a response has one of these error codes.
func hasCode(v any, codes []any) bool {
	switch v := v.(type) {
	case object:
		for name, e := range v {
			if name == "ErrorCode" && slices.Contains(codes, e) || hasCode(e, codes) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(v, func(e any) bool { return hasCode(e, codes) })
	}
	return false
}
