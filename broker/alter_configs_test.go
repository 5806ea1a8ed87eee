package broker_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// answer returns the response to a request that is sent as it is.
func answer[R kmsg.Response](t *testing.T, client *kgo.Client, req kmsg.Request) R {
	t.Helper()
	resp, err := client.SeedBrokers()[0].Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(R)
}

// describedConfigs returns the configurations of a topic, each with its source and its synonyms.
func describedConfigs(t *testing.T, client *kgo.Client, topic string) map[string]string {
	t.Helper()
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{}}}}
	all := map[string]string{}
	for _, c := range answer[*kmsg.DescribeConfigsResponse](t, client, req).Resources[0].Configs {
		all[c.Name] = fmt.Sprintf("%s (%d)", *c.Value, c.Source)
		for _, s := range c.ConfigSynonyms {
			all[c.Name] += fmt.Sprintf(" %s=%s (%d)", s.Name, *s.Value, s.Source)
		}
	}
	if len(all) == 0 {
		t.Fatalf("%s has no configurations", topic)
	}
	return all
}

func alterConfig(t *testing.T, client *kgo.Client, kind kmsg.ConfigResourceType, resource string, op kmsg.IncrementalAlterConfigOp, name, value string) {
	t.Helper()
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: resource,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}}}}}
	if a := answer[*kmsg.IncrementalAlterConfigsResponse](t, client, req).Resources[0]; a.ErrorCode != 0 {
		t.Fatalf("%v %s=%q: %s", op, name, value, *a.ErrorMessage)
	}
}

// inEffect returns the configuration with which the log of a topic works.
func inEffect(t *testing.T, s *oncelog.Store, topic string) log.Config {
	t.Helper()
	l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: topic})
	if err != nil {
		t.Fatal(err)
	}
	return l.Config()
}

// dependentValues are values of configurations that limit each other, or that the store cannot
// hold as they are, with the name of their default in the broker.
var dependentValues = [][]string{
	{"cleanup.policy", "log.cleanup.policy", "", "delete", "compact", "delete,compact"},
	{"retention.ms", "log.retention.ms", "-1", "0", "60000", "9223372036854775807"},
	{"retention.bytes", "log.retention.bytes", "-1", "-7", "0", "1000000"},
	{"segment.bytes", "log.segment.bytes", "1048576", "2147483647"},
	{"max.message.bytes", "message.max.bytes", "0", "5000000", "2147483647"},
	{"segment.ms", "log.roll.ms", "1", "9223372036854775807"},
	{"message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", "0", "9223372036854775807"},
	{"message.timestamp.type", "log.message.timestamp.type", "CreateTime", "LogAppendTime"},
	{"preallocate", "log.preallocate", "true", "false"},
}

// history changes the topic "old" and the defaults at random, and knows what is set.
type history struct {
	t       *testing.T
	random  *rand.Rand
	options broker.Options
	broker  *broker.Broker
	client  *kgo.Client
	set     map[string]string
}

func (h *history) pick() (name, ofBroker, value string) {
	row := dependentValues[h.random.IntN(len(dependentValues))]
	return row[0], row[1], row[2+h.random.IntN(len(row)-2)]
}

func (h *history) some() map[string]string {
	values := map[string]string{}
	for range h.random.IntN(4) {
		name, _, value := h.pick()
		values[name] = value
	}
	return values
}

func (h *history) restart() {
	if h.broker != nil {
		stop(h.t, h.broker)
	}
	next := h.some()
	for _, name := range []string{"cleanup.policy", "retention.ms", "delete.retention.ms", "min.compaction.lag.ms"} {
		_, had := h.options.Topics[name]
		if _, has := next[name]; had && !has { // Leaving it out could be refused.
			next[name] = topicconfig.Find(name).Standard
		}
	}
	h.options.Topics = next
	h.broker = start(h.t, "", h.options)
	h.client = connect(h.t, h.broker)
}

func (h *history) step() {
	const topic, set, unset = kmsg.ConfigResourceTypeTopic, kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete
	name, ofBroker, value := h.pick()
	switch h.random.IntN(12) {
	case 0:
		h.restart()
	case 1:
		h.set = h.some()
		r := kmsg.AlterConfigsRequestResource{ResourceType: topic, ResourceName: "old"}
		for name, value := range h.set {
			r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		answer[*kmsg.AlterConfigsResponse](h.t, h.client, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{r}})
	case 2, 3:
		alterConfig(h.t, h.client, kmsg.ConfigResourceTypeBroker, []string{"", "1"}[h.random.IntN(2)], []kmsg.IncrementalAlterConfigOp{set, unset}[h.random.IntN(2)], ofBroker, value)
	case 4:
		policy, _, _ := strings.Cut(describedConfigs(h.t, h.client, "old")["cleanup.policy"], " ")
		list, element := strings.FieldsFunc(policy, func(r rune) bool { return r == ',' }), []string{"delete", "compact"}[h.random.IntN(2)]
		op, next := kmsg.IncrementalAlterConfigOpAppend, append(list, element)
		if i := slices.Index(list, element); i >= 0 {
			op, next = kmsg.IncrementalAlterConfigOpSubtract, slices.Delete(list, i, i+1)
		}
		alterConfig(h.t, h.client, topic, "old", op, "cleanup.policy", element)
		h.set["cleanup.policy"] = strings.Join(next, ",")
	case 5:
		h.set["segment.ms"] = "7"
		if err := h.broker.Store().ChangeTopic(h.t.Context(), "old", func(c *oncelog.TopicConfig) error { c.SegmentAge = 7 * time.Millisecond; return nil }); err != nil {
			h.t.Fatal(err)
		}
	case 6, 7:
		alterConfig(h.t, h.client, topic, "old", unset, name, "")
		delete(h.set, name)
	default:
		alterConfig(h.t, h.client, topic, "old", set, name, " "+value)
		h.set[name] = value
	}
}

func (h *history) create(name string) kmsg.CreateTopicsResponseTopic {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1}
	for name, value := range h.set {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return answer[*kmsg.CreateTopicsResponse](h.t, h.client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}}).Topics[0]
}

// TestConfigs_IndependentOfHistory: after any changes, a topic is described and works like a new
// one with the same settings, also in a program that opens the directory afterwards.
func TestConfigs_IndependentOfHistory(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(6) {
		h := &history{t: t, random: rand.New(rand.NewPCG(seed, 0)), set: map[string]string{}}
		h.options.Store = oncelog.Options{FS: oncelog.NewMemFS(), Direct: true}
		h.restart()
		h.create("old")
		for step := range 60 {
			h.step()
			created := h.create("new")
			got, want := describedConfigs(t, h.client, "old"), describedConfigs(t, h.client, "new")
			if a, b := inEffect(t, h.broker.Store(), "old"), inEffect(t, h.broker.Store(), "new"); a != b || !maps.Equal(got, want) {
				t.Fatalf("seed %d, step %d, set %v:\nold: %+v\n%v\nnew: %+v\n%v", seed, step, h.set, a, got, b, want)
			}
			for _, c := range created.Configs {
				if value, set := h.set[c.Name]; set != (c.Source == 1) || set && value != *c.Value || !strings.HasPrefix(got[c.Name], fmt.Sprintf("%s (%d)", *c.Value, c.Source)) {
					t.Fatalf("seed %d, step %d, set %v: %s is created as %s (%d), and described as %s", seed, step, h.set, c.Name, *c.Value, c.Source, got[c.Name])
				}
			}
			if err := h.broker.Store().DeleteTopic(t.Context(), "new"); err != nil {
				t.Fatal(err)
			}
		}
		want := inEffect(t, h.broker.Store(), "old")
		stop(t, h.broker)
		s, err := oncelog.Open("data", h.options.Store)
		if err != nil {
			t.Fatal(err)
		}
		if got := inEffect(t, s, "old"); got != want {
			t.Errorf("seed %d: the library has %+v, the broker had %+v", seed, got, want)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestConfigs_OfProgram: setting one value of a program's topic changes no other, nor the program's
// text. Defaults only give it the sizes that it leaves open.
func TestConfigs_OfProgram(t *testing.T) {
	b := start(t, "", broker.Options{Topics: map[string]string{"retention.ms": "1", "max.message.bytes": "2000000", "message.timestamp.type": "LogAppendTime"}})
	client := connect(t, b)
	for i, config := range []oncelog.TopicConfig{{Extra: "mine"}, {Cleanup: oncelog.CleanupDelete, RetentionAge: 90 * 24 * time.Hour, SegmentBytes: 1 << 21, Extra: `{"a":1}`}} {
		for j, row := range dependentValues {
			topic := fmt.Sprint("t", i, "-", j)
			if err := b.Store().CreateTopic(t.Context(), topic, config); err != nil {
				t.Fatal(err)
			}
			if c := inEffect(t, b.Store(), topic); c.BatchBytesMax != 2000000 || c.RetentionAge != config.RetentionAge || c.Timestamps != config.Timestamps {
				t.Errorf("%s works with %+v", topic, c)
			}
			want := describedConfigs(t, client, topic)
			alterConfig(t, client, kmsg.ConfigResourceTypeTopic, topic, kmsg.IncrementalAlterConfigOpSet, row[0], row[3])
			got := describedConfigs(t, client, topic)
			info, _ := b.Store().Topic(topic)
			if want[row[0]] = got[row[0]]; !maps.Equal(got, want) || !strings.HasPrefix(got[row[0]], row[3]+" (1)") || info.Config.Extra != config.Extra {
				t.Errorf("%s after setting %s: Extra %q,\ngot  %v\nwant %v", topic, row[0], info.Config.Extra, got, want)
			}
		}
	}
}

// TestConfigs_DefaultAfterRestart: a new default counts for the topics that do not set the value.
func TestConfigs_DefaultAfterRestart(t *testing.T) {
	o := broker.Options{Store: oncelog.Options{FS: oncelog.NewMemFS()}, Topics: map[string]string{"retention.ms": "1000"}}
	b := start(t, "", o)
	_, err := admin(t, b).CreateTopic(t.Context(), 1, 1, nil, "follows")
	_, other := admin(t, b).CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("1000")}, "own")
	if err := errors.Join(err, other); err != nil {
		t.Fatal(err)
	}
	stop(t, b)
	o.Topics = map[string]string{"retention.ms": "2000"}
	b = start(t, "", o)
	if follows, own := inEffect(t, b.Store(), "follows").RetentionAge, inEffect(t, b.Store(), "own").RetentionAge; follows != 2*time.Second || own != time.Second {
		t.Errorf("the retentions are %v and %v", follows, own)
	}
	if got := describedConfigs(t, connect(t, b), "own")["retention.ms"]; got != "1000 (1) retention.ms=1000 (1) log.retention.ms=2000 (4)" {
		t.Errorf("described as %s", got)
	}
	done, err := admin(t, b).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "num.partitions", Value: new("2")}})
	if err != nil || !errors.Is(done[0].Err, kerr.InvalidConfig) {
		t.Errorf("a property that needs a restart: %v, %v", done, err)
	}
}
