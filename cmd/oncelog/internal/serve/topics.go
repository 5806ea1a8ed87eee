package serve

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// declaration matches one topic of a list. Brackets keep the commas of a value, as in Kafka's tools.
var declaration = regexp.MustCompile(`(?:\[[^\]]*\]|[^,;\s])+`)

// setTopics reads a list such as orders:6,customers:cleanup.policy=compact.
func (s *serving) setTopics(v settings.Value) {
	for i, text := range declaration.FindAllString(v.Text, -1) {
		t, rest, ok := parseTopic(text)
		part := v
		part.Text = rest // for Showable: the names of configurations are no secrets
		if !ok && part.Showable() {
			v.Refuse("has %q, want NAME[:PARTITIONS][:CONFIG=VALUE...], such as orders:6:cleanup.policy=[compact,delete]", text)
		} else if !ok {
			v.Refuse("has a wrong topic, number %d: want NAME[:PARTITIONS][:CONFIG=VALUE...] with configurations of topics, and lists in brackets", i+1)
		} else if check(broker.Options{Declared: []broker.DeclaredTopic{t}}, part) {
			s.options.Declared = append(s.options.Declared, t)
		}
	}
	v.Text = "all" // what is left has no secret
	check(broker.Options{Declared: s.options.Declared}, v)
}

// parseTopic reads one declaration. rest is its text without the names of configurations.
func parseTopic(text string) (t broker.DeclaredTopic, rest string, ok bool) {
	parts := strings.Split(text, ":")
	t = broker.DeclaredTopic{Name: parts[0], Configs: map[string]string{}}
	rest, ok = t.Name, t.Name != "" && !strings.Contains(t.Name, "=")
	for i, part := range parts[1:] {
		name, value, hasValue := strings.Cut(part, "=")
		_, twice := t.Configs[name]
		if n, err := strconv.Atoi(part); i == 0 && err == nil && n > 0 {
			t.Partitions = n
		} else if hasValue && topicconfig.Find(name) != nil && !twice {
			t.Configs[name], part = strings.TrimSuffix(strings.TrimPrefix(value, "["), "]"), value
		} else {
			ok = false
		}
		rest += part
	}
	// Without brackets the second policy would be a topic.
	return t, rest, ok && text != "compact" && text != "delete"
}

const timersProperty = "oncelog.timers"

// setTimers reads a list such as later:orders,retries:webhooks, or the word none. checkTogether checks the names.
func (s *serving) setTimers(v settings.Value) {
	if v.Text == "none" {
		s.options.Timers = []oncelog.TimerOptions{}
		return
	}
	for _, pair := range v.List(",") {
		input, to, found := strings.Cut(pair, ":")
		if !found || strings.Contains(to, ":") {
			v.WantPart(pair, "INPUT:DESTINATION, such as later:orders, with commas between several pairs")
			continue
		}
		s.options.Timers = append(s.options.Timers, oncelog.TimerOptions{Topic: strings.TrimSpace(input), To: strings.TrimSpace(to)})
	}
}
