package serve

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

func TestConfigure_Cleaner(t *testing.T) {
	for file, want := range map[string]oncelog.CompactionOptions{
		"log.cleaner.enable=false\nlog.cleaner.threads=1": {Disabled: true, Parallelism: 1},
		"log.cleaner.threads=0":                           {Disabled: true},
		"log.cleaner.threads=3\nlog.cleaner.dedupe.buffer.size=4096\nlog.cleaner.backoff.ms=200\nlog.cleaner.io.max.bytes.per.second=1.5E6": {
			Parallelism: 3, MapBytes: 4096, Interval: 200 * time.Millisecond, BytesPerSecond: 1_500_000},
		"log.cleaner.io.max.bytes.per.second=1.7976931348623157E308\nlog.cleaner.io.buffer.size=524288\nlog.cleaner.io.buffer.load.factor=0.9": {},
	} {
		if s, err := configured(t, file, nil, "--data", "d"); err != nil || s.options.Store.Compaction != want {
			t.Errorf("%q: %+v, %v; want %+v", file, s.options.Store.Compaction, err, want)
		}
	}
}

func TestConfigure_BadValuesOfCleaner(t *testing.T) {
	for _, file := range []string{
		"log.cleaner.enable=no",
		"log.cleaner.threads=-1",
		"log.cleaner.threads=two",
		"log.cleaner.dedupe.buffer.size=10",
		"log.cleaner.dedupe.buffer.size=128M",
		"log.cleaner.backoff.ms=-1",
		"log.cleaner.io.max.bytes.per.second=NaN",
		"log.cleaner.io.max.bytes.per.second=0",
		"log.cleaner.io.max.bytes.per.second=-1",
		"log.cleaner.min.cleanable.ratio=half",
		"log.cleaner.delete.retention.ms=-1",
		"log.cleaner.max.compaction.lag.ms=1\nlog.cleaner.min.compaction.lag.ms=2",
	} {
		name, _, _ := strings.Cut(file, "=")
		if _, err := configured(t, file, nil, "--data", "d"); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%q: got %v, want an error that names the property", file, err)
		}
	}
}
