package serve

import (
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

func TestTopics_Declared(t *testing.T) {
	for list, want := range map[string]string{
		"a, b:6;c:cleanup.policy=compact\nd:2:cleanup.policy=[compact,delete]:retention.ms=5": "[{a 0 map[]} {b 6 map[]} {c 0 map[cleanup.policy:compact]} {d 2 map[cleanup.policy:compact,delete retention.ms:5]}]",
		"a:1:1":                           `has "a:1:1", want NAME`,
		"orders=3":                        "want NAME[:PARTITIONS]",
		"a:cleanup.policy=user.x=hunter2": "is not possible",
		"a:0":                             "want NAME",
		"a:10001":                         "want 1 to 10000",
		"a/b":                             `topic "a/b"`,
		"a.b,a_b":                         "twice",
		"__consumer_offsets":              "reserved",
		"a:retention.ms=x":                `retention.ms is "x"`,
		"a:cleanup.policy=compact,delete": "[compact,delete]",
		"a,b:oncelog.user.x=hunter2":      "number 2",
		"a:retention.ms=1user.x=hunter2":  "is not possible",
	} {
		s, err := configured(t, "log.dir=/a", []string{"ONCELOG_TOPICS=" + list})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(s.options.Declared)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s, want %s", list, got, want)
		}
	}
}

// TestTopics_EveryStart: a start makes the topics that are missing, and makes no other keep less.
func TestTopics_EveryStart(t *testing.T) {
	disk := oncelog.NewMemFS()
	for _, flags := range []string{"--topic a:3:cleanup.policy=compact", "--topic a:5:cleanup.policy=[compact,delete] --topic b --partitions 2"} {
		s, err := configured(t, "log.dir=/a\noncelog.topics=c", nil, strings.Fields("--listen 127.0.0.1:0 "+flags)...)
		mustSucceed(t, err)
		s.options.Store.FS = disk
		b, err := broker.Start("", s.options)
		mustSucceed(t, err)
		a, err := b.Store().Topic("a")
		if err != nil || len(a.Partitions) != 3 || a.Config.Cleanup != oncelog.CleanupCompact {
			t.Errorf("%s: %+v, %v", flags, a, err)
		}
		if other, _ := b.Store().Topic("b"); (len(other.Partitions) == 2) != strings.Contains(flags, " b ") {
			t.Errorf("%s: %+v", flags, other)
		}
		mustSucceed(t, b.Close(t.Context()))
	}
}
