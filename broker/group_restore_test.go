package broker_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestGroup_MemberOutlivesRestore: a member has read beyond a backup, and reaches the restored broker only after that
// has given the same offsets to new records. The member joins again, and misses none of them.
func TestGroup_MemberOutlivesRestore(t *testing.T) {
	sample.Slow(t)
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backup, o := filepath.Join(t.TempDir(), "backup"), quick()
			o.Groups.Session = time.Minute
			b := start(t, t.TempDir(), o)
			create(t, b, "orders", 4)
			m := joinGroup(t, b, "billing", "orders", append([]kgo.Opt{kgo.SessionTimeout(time.Minute)}, protocol...)...)
			hasRead := func(from, to int) func() bool {
				return func() bool {
					reads := countReads(m)
					for i := from; i < to; i++ {
						if reads[fmt.Sprint(i)] == 0 {
							return false
						}
					}
					return true
				}
			}
			produceTo(t, b, "orders", 0, 8)
			eventually(t, "the member reads the first records", hasRead(0, 8))
			if err := m.CommitUncommittedOffsets(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := b.Store().Snapshot(t.Context(), backup); err != nil {
				t.Fatal(err)
			}
			produceTo(t, b, "orders", 8, 28)
			eventually(t, "the member reads beyond the backup", hasRead(8, 28))

			hidden := start(t, backup, o) // It listens where the member does not look.
			wantGroup(t, hidden, "billing", "Empty")
			produceTo(t, hidden, "orders", 100, 140)
			stop(t, hidden)

			o.Listen = b.Addr()
			stop(t, b)
			b = start(t, backup, o)
			eventually(t, "the member reads the new records", hasRead(100, 140))
			eventually(t, "the member has joined again", func() bool { return groupState(t, b, "billing") == "Stable" })
			m.Close() // It leaves its group while the broker still runs.
		})
	}
}
