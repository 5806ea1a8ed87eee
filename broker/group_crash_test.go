package broker_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestGroup_PowerLoss: the machine of the broker fails again and again, while members join and
// leave. Each time the consumers find together again, and no record is missed.
func TestGroup_PowerLoss(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, fs := quick(), oncelog.NewMemFS()
			o.Store.FS = fs
			b := start(t, "", o)
			create(t, b, "orders", 4)
			o.Listen = b.Addr()
			members := []*member{joinGroup(t, b, "billing", "orders", protocol...)}
			for round := range 2 {
				if round%2 == 0 {
					members = append(members, joinGroup(t, b, "billing", "orders", protocol...))
				} else {
					go members[0].Close() // ends with the test at the latest
					members = members[1:]
				}
				time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond)
				left := fs.CrashClone(oncelog.CrashOptions{})
				stop(t, b)
				fs, o.Store.FS = left, left
				b = start(t, "", o)
				eventually(t, fmt.Sprintf("%d members share the partitions after power loss %d", len(members), round), sharing(members...))
			}
			produceTo(t, b, "orders", 0, 40)
			eventually(t, "all records are read", func() bool { return len(countReads(members...)) == 40 })
		})
	}
}
