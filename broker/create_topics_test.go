package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
)

// Each start declares a retention, and an operator may change it afterwards.
func TestDeclared_RetentionTakesEffect(t *testing.T) {
	const day = 24 * time.Hour
	disk := oncelog.NewMemFS()
	for i, step := range []struct {
		declared string // "": the default
		want     time.Duration
		altered  string // "": nothing
	}{
		{"", 7 * day, ""},
		{"2592000000", 30 * day, ""},
		{"86400000", 30 * day, "86400000"},
		{"2592000000", day, ""},
		{"-1", 0, "86400000"},
		{"-1", day, ""},
	} {
		topic := DeclaredTopic{Name: "t", Configs: map[string]string{}}
		if step.declared != "" {
			topic.Configs["retention.ms"] = step.declared
		}
		store := oncelog.Options{FS: disk, JournalBytes: 4 << 20}
		b, err := Start("data", Options{Listen: "127.0.0.1:0", Declared: []DeclaredTopic{topic}, Store: store})
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := b.Store().TopicConfig("t"); c.RetentionAge != step.want {
			t.Errorf("start %d: the retention is %v, want %v", i, c.RetentionAge, step.want)
		}
		if step.altered != "" {
			alterRetention(t, b, step.altered)
		}
		if err := b.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func alterRetention(t *testing.T, b *Broker, ms string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	answers, err := kadm.NewClient(client).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &ms}}, "t")
	if err != nil || answers[0].Err != nil {
		t.Fatal(answers, err)
	}
}
