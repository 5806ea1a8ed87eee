package serve

import (
	"fmt"
	"strings"
	"testing"
)

func TestTimers_Property(t *testing.T) {
	for list, want := range map[string]string{
		"later:orders":                     "[{later orders 0}]",
		" later : orders, retries:orders,": "[{later orders 0} {retries orders 0}]",
		"later":                            "want INPUT:DESTINATION",
		"later->orders":                    "want INPUT:DESTINATION",
		"a:b;c:d":                          "with commas between",
		"a:b c:d":                          "with commas between",
		"later:":                           "need an input and a destination",
		"later:a/b":                        `"a/b"`,
		"later:later.failed":               "a topic of the timers themselves",
		"later:__consumer_offsets":         "__consumer_offsets",
		"a:b,a:c":                          "an input of its own",
		"a:b,a.pending:c":                  "an input of its own",
		"a:b,b:a":                          "a topic of other timers",
		"wide:a":                           "several partitions",
		"state:a":                          "compaction",
		"a:oncelog.user.x=hunter2":         "is not possible",
	} {
		s, err := configured(t, "log.dir=/a\noncelog.topics=wide:2,state:cleanup.policy=compact", []string{"ONCELOG_TIMERS=" + list})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(s.options.Timers)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s, want %s", list, got, want)
		}
	}
}
