package topicconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// Parse reads configurations of a topic, by name. See Key.Parse.
func Parse(texts map[string]string) (map[string]string, error) {
	values := make(map[string]string, len(texts))
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		k := Find(name)
		if k == nil {
			return nil, fmt.Errorf("%w: there is no topic configuration %.100q", catalog.ErrInvalidConfig, name)
		}
		value, err := k.Parse(texts[name])
		if err != nil {
			return nil, err
		}
		values[name] = value
	}
	return values, nil
}

// Append returns a list with those elements of another one that it lacks. As in Kafka, empty elements
// count unless they follow a comma at the end, so the result may be invalid.
func Append(list, more string) string {
	all, added := elements(list), elements(strings.TrimRight(more, ","))
	if more == "" {
		added = []string{""}
	}
	seen := map[string]bool{}
	for _, e := range all {
		seen[e] = true
	}
	for _, e := range added {
		if !seen[e] {
			all, seen[e] = append(all, e), true
		}
	}
	return strings.Join(all, ",")
}

// Subtract returns a list without the elements of another one.
func Subtract(list, fewer string) string {
	gone := map[string]bool{}
	for _, e := range elements(fewer) {
		gone[e] = true
	}
	return strings.Join(slices.DeleteFunc(elements(list), func(e string) bool { return gone[e] }), ",")
}

// Defaults are the values for topics that do not set them, by the names that topics use. The
// first of Node, Cluster and Static that has a name counts, and otherwise Key.Standard.
type Defaults struct {
	Node    map[string]string `json:"node,omitempty"`    // set by clients for this broker
	Cluster map[string]string `json:"cluster,omitempty"` // set by clients for all brokers
	Static  map[string]string `json:"-"`                 // given at the start
	// Complete is set if Static is known to have all that the Kafka node had, whose topics moved
	// in. Otherwise Kafka's defaults remove nothing from these topics.
	Complete bool `json:"-"`
}

// Source is where a value comes from, with its number in DescribeConfigs.
type Source int8

// The sources, from the strongest to the weakest.
const (
	FromTopic    Source = 1
	FromNode     Source = 2
	FromCluster  Source = 3
	FromStatic   Source = 4
	FromStandard Source = 5
)

// Value is a value of a key with its source.
type Value struct {
	Text   string
	Source Source
}

// Values returns the defaults of a key. The first one counts, and the last one is Kafka's.
func (d *Defaults) Values(k *Key) []Value {
	var list []Value
	for i, layer := range []map[string]string{d.Node, d.Cluster, d.Static} {
		text, found := layer[k.Name]
		source := FromNode + Source(i)
		// Kafka's own sample of properties has log.retention.hours=168, and shows it as its default.
		if found && !(source == FromStatic && k.Derived && text == k.Standard) {
			list = append(list, Value{text, source})
		}
	}
	return append(list, Value{k.Standard, FromStandard})
}

// Sizes returns the defaults for those fields of a configuration whose zero stands for a default.
func (d *Defaults) Sizes() (c Config) {
	for _, f := range fields {
		if v := d.Values(Find(f.name))[0]; f.optional && v.Source != FromStandard {
			f.write(&c, v.Text)
		}
	}
	return c
}

// OfBroker returns the defaults of topics in the configurations of a broker, and the names of its
// other configurations. Errors: catalog.ErrInvalidConfig.
func OfBroker(configs map[string]string) (defaults map[string]string, others []string, err error) {
	texts := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if k := FindOfBroker(name); k != nil {
			texts[k.Name] = configs[name]
		} else {
			others = append(others, name)
		}
	}
	defaults, err = Parse(texts)
	return defaults, others, err
}
