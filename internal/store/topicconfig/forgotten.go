package topicconfig

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// DefaultsProperty is the property of a store that has its dynamic defaults, as JSON.
const DefaultsProperty = "topic.defaults"

// ReadDefaults returns the dynamic defaults in the text of DefaultsProperty.
func ReadDefaults(text string) (d Defaults, err error) {
	if text == "" {
		return d, nil
	}
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		return d, fmt.Errorf("read the property %s: %w", DefaultsProperty, err)
	}
	return d, nil
}

// Forgotten describes defaults that have kept records, and that a start lacks. Each topic records the defaults that it
// has inherited, so they are known without the properties of the last start.
type Forgotten struct {
	Topic    string            // one that would lose records
	Defaults map[string]string // as they were, by the names that topics use
}

// keepingKeys are the keys whose value can keep more than Kafka's default does. The defaults of the other limits, such
// as retention.bytes and local.retention.ms, remove nothing.
var keepingKeys = []string{policyKey, retentionKey, "delete.retention.ms", lagMinKey}

// keepsMore reports whether a value of one of keepingKeys keeps more than Kafka's default.
func keepsMore(k *Key, value string) bool {
	if k.Name == policyKey {
		return !slices.Contains(elements(value), "delete")
	}
	return number(value) < 0 || number(value) > number(k.Standard)
}

// FindForgotten returns what a start lacks if Kafka's defaults would remove records that the topics have kept so far.
// It returns nil if only the values in d do that, or nothing does.
func FindForgotten(topics []Topic, d *Defaults) *Forgotten {
	f := &Forgotten{Defaults: map[string]string{}}
	records := make([]record, len(topics))
	wereGuessed := false // The last start has lacked the defaults of the Kafka node, and has kept everything.
	for i := range topics {
		records[i], _ = readRecord(&topics[i].Config)
		policy, isInherited := records[i].Inherited[policyKey]
		wereGuessed = wereGuessed || (records[i].Origin == Moved && isInherited && policy == "")
	}
	for i, r := range records {
		if len(r.Inherited) == 0 || r.Origin == Unknown {
			continue
		}
		t := &topics[i]
		s := Of(t)
		for _, name := range keepingKeys {
			k := Find(name)
			before, wasInherited := r.Inherited[name]
			_, isGiven := d.Static[name] // Values hides it if it equals Kafka's default.
			wasGuess := wereGuessed && r.Origin == Moved && (name == policyKey || name == retentionKey)
			if !wasInherited || wasGuess || isGiven || s.Values(k, d)[0].Source != FromStandard || !keepsMore(k, before) {
				continue
			}
			f.Defaults[name] = before
			if s.removesBy(name, d) {
				f.Topic = cmp.Or(f.Topic, t.Name)
			}
		}
	}
	if f.Topic == "" {
		return nil
	}
	return f
}

// removesBy reports whether one of keepingKeys decides which records a topic loses.
func (s *Settings) removesBy(name string, d *Defaults) bool {
	var c Config
	for _, f := range fields {
		f.write(&c, s.Values(Find(f.name), d)[0].Text)
	}
	fit(&c)
	switch name {
	case policyKey:
		return c.RetentionAge > 0 || c.RetentionBytes > 0
	case retentionKey:
		return c.RetentionAge > 0
	}
	return c.Cleanup&catalog.CleanupCompact != 0
}

// Error names the properties of a broker that were set, and those that confirm the change.
func (f *Forgotten) Error() string {
	var before, meant []string
	names := slices.Sorted(maps.Keys(f.Defaults))
	for _, name := range names {
		k := Find(name)
		before = append(before, k.Broker+"="+f.Defaults[name])
		meant = append(meant, k.Broker+"="+k.Standard)
	}
	return fmt.Sprintf("the store has been running with %s, and Kafka's default would now delete records of the topic %s: "+
		"start with your file of properties; if the change is meant, set %s (in Go, %s in the defaults of topics)",
		strings.Join(before, " and "), f.Topic, strings.Join(meant, " and "), strings.Join(names, " and "))
}
