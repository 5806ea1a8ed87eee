package consumerview

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// newLog returns an empty log in memory.
func newLog(t *testing.T) *log.Log {
	t.Helper()
	fs := vfs.NewMem()
	if err := fs.Mkdir("t-0", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := owner.Inside(&log.Options{FS: fs, Dir: "t-0"}).Load()
	if err == nil {
		_, err = owner.Inside(l).Recover(context.Background())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Abandon() })
	return l
}

// send appends a transactional batch with these values.
func send(t *testing.T, l *log.Log, id int64, sequence int32, values ...string) {
	t.Helper()
	p := batch.Producer{ID: id}
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: p, BaseSequence: sequence, Transactional: true})
	for _, value := range values {
		w.Add(1_700_000_000_000, nil, []byte(value))
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	g, _, err := l.Guard(p, sequence, false)
	if err == nil {
		_, err = l.Append(context.Background(), b, log.AppendOptions{Guard: g})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func end(t *testing.T, l *log.Log, id int64, commit bool) {
	t.Helper()
	m := batch.Marker{Producer: batch.Producer{ID: id}, Commit: commit, Timestamp: 1_700_000_000_000}
	if _, err := l.AppendMarker(context.Background(), m, log.MarkerOptions{}); err != nil {
		t.Fatal(err)
	}
}

// read reads from the position to the end of the log, at most bytes at a time.
func read(t *testing.T, l *log.Log, v *View, bytes int) (values []string) {
	t.Helper()
	for {
		f, err := l.Read(v.Position, log.ReadOptions{Isolation: v.Isolation, BytesMax: bytes})
		if err != nil {
			t.Fatal(err)
		}
		n := len(f.Bytes())
		for v.Reset(f); v.Next(); {
			values = append(values, string(v.Record().Value))
		}
		f.Close()
		if err := v.Err(); err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			return values
		}
	}
}

// TestIsolation has two producers with overlapping transactions. The first commits, the
// second aborts and then commits another one. The transaction of a third is ongoing.
func TestIsolation(t *testing.T) {
	l := newLog(t)
	send(t, l, 1, 0, "a0", "a1") // 0, 1
	send(t, l, 2, 0, "b0")       // 2
	end(t, l, 2, false)          // 3
	send(t, l, 2, 1, "b1", "b2") // 4, 5
	end(t, l, 1, true)           // 6
	end(t, l, 2, true)           // 7
	send(t, l, 3, 0, "c0")       // 8
	for _, c := range []struct {
		isolation log.Isolation
		from      int64
		want      []string
		position  int64
		left      consumerfilter.Skipped
	}{
		{log.ReadUncommitted, 0, []string{"a0", "a1", "b0", "b1", "b2", "c0"}, 9, consumerfilter.Skipped{Control: 3}},
		{log.ReadCommitted, 0, []string{"a0", "a1", "b1", "b2"}, 8, consumerfilter.Skipped{Control: 3, Aborted: 1}},
		{log.ReadCommitted, 1, []string{"a1", "b1", "b2"}, 8, consumerfilter.Skipped{Control: 3, Aborted: 1}},
		{log.ReadCommitted, 5, []string{"b2"}, 8, consumerfilter.Skipped{Control: 2}},
	} {
		for _, bytes := range []int{1, 200, 1 << 20} {
			t.Run(fmt.Sprintf("%s/from=%d/bytes=%d", c.isolation, c.from, bytes), func(t *testing.T) {
				v := View{Isolation: c.isolation, Position: c.from}
				defer v.Close()
				if got := read(t, l, &v, bytes); !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if v.Position != c.position || v.Skipped != c.left {
					t.Errorf("position %d, skipped %+v; want %d and %+v", v.Position, v.Skipped, c.position, c.left)
				}
			})
		}
	}
}

// TestPosition_SetBack: the records from the new position on are returned again.
func TestPosition_SetBack(t *testing.T) {
	l := newLog(t)
	send(t, l, 1, 0, "a", "b", "c")
	end(t, l, 1, true)
	v := View{Isolation: log.ReadCommitted}
	defer v.Close()
	read(t, l, &v, 1<<20)
	v.Position = 1
	if got := read(t, l, &v, 1<<20); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("got %q from 1, want b and c", got)
	}
}

// TestNext_InTheMiddleOfABatch changes the second of four records, which Next reads on its short path.
func TestNext_InTheMiddleOfABatch(t *testing.T) {
	const recordSize, offsetDeltaPos, keyLengthPos = 8, 3, 4
	const second = batch.HeaderSize + recordSize
	for _, c := range []struct {
		name      string
		isControl bool
		pos       int
		becomes   byte
		want      string
		position  int64
		skipped   consumerfilter.Skipped
		isDamaged bool
	}{
		{name: "repeated offset", pos: second + offsetDeltaPos, want: "acd", position: 4, skipped: consumerfilter.Skipped{Repeated: 1}},
		{name: "long key", pos: second + keyLengthPos, becomes: 100, want: "a", position: 1, isDamaged: true},
		{name: "control", isControl: true, position: 4, skipped: consumerfilter.Skipped{Control: 4}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := batch.Draft{BuilderOptions: batch.Plain}
			d.Control = c.isControl
			for _, value := range []byte("abcd") {
				d.Records = append(d.Records, batch.DraftRecord{Value: []byte{value}})
			}
			b, err := d.Build(nil)
			if err != nil {
				t.Fatal(err)
			}
			b[c.pos] = c.becomes
			var v View
			v.Begin(consumerfilter.Result{Batches: b, Next: 4})
			got := ""
			for v.Next() {
				got += string(v.Record().Value)
			}
			if v.Next() || got != c.want || v.Position != c.position || v.Skipped != c.skipped || (v.Err() != nil) != c.isDamaged {
				t.Errorf("got %q, position %d, skipped %+v, error %v; want %+v", got, v.Position, v.Skipped, v.Err(), c)
			}
		})
	}
}
