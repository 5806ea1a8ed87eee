package bench

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// Whatever the call, a round counts the batches and bytes that the store got.
func TestLoad_CountsWhatEachCallAppends(t *testing.T) {
	for _, call := range []Call{CallOne, CallAll, CallDraft} {
		for _, timed := range []bool{false, true} {
			c, err := Config{Workload: Append, Level: "os", Call: call, Timed: timed, RecordsPerBatch: 2, Partitions: 2, Bytes: 600 << 10, FS: oncelog.NewMemFS()}.Normalize()
			e := newEngine(&c, "calls")
			if err == nil {
				err = e.open(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			s, err := newLoad(&c, stageAppend, e).run(t.Context(), time.Minute)
			if m := e.store.Metrics(); err != nil || s.bytes < c.Bytes || s.ops != m.Appends || s.bytes != m.AppendedBytes {
				t.Errorf("call %q: counted %d batches of %d bytes, the store %d of %d: %v", call, s.ops, s.bytes, m.Appends, m.AppendedBytes, err)
			}
			if err := e.close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
