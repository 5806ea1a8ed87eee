package serve

import (
	"strings"
	"testing"
)

// TestRedact_ShowsValuesInEffect checks that defaults and overridden values do not replace the given ones.
func TestRedact_ShowsValuesInEffect(t *testing.T) {
	s, err := configured(t, "log.dir=/a\nlisteners=PLAINTEXT://:1\nnum.partitions=2",
		[]string{"KAFKA_NUM_PARTITIONS=3"})
	mustSucceed(t, err)
	for _, want := range []string{":2\nlisteners=PLAINTEXT://:1\n", "# KAFKA_NUM_PARTITIONS\nnum.partitions=3\n"} {
		if !strings.Contains(s.redacted, want) {
			t.Errorf("want %q in\n%s", want, s.redacted)
		}
	}
}
