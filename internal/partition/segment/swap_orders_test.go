package segment_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// orders visits every state that crashes can leave of a swap, and of the recoveries after them.
type orders struct {
	t      *testing.T
	logs   map[string]string // what recoveries found, with the names of the first state that led to it
	losses map[string]bool   // states after a power loss that were visited
}

func (o *orders) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// watch returns a file system that crashes mem before each change of a name: by kills, if any are
// left, and by a power loss with each subset of the changes that are not synced.
func (o *orders) watch(mem *vfs.Mem, kills int) vfs.FS {
	return faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if kills > 0 && (op.Kind == faultfs.SyncDir || op.Kind == faultfs.Rename || op.Kind == faultfs.Remove) {
			o.recover(mem.KillClone(), kills-1)
		}
		if op.Kind == faultfs.SyncDir { // earlier moments have a part of these subsets
			clones, err := vfs.CrashClones(mem, "p")
			o.must(err)
			for _, c := range clones {
				if names := o.names(c); !o.losses[names] {
					o.losses[names] = true
					o.recover(c, 0)
				}
			}
		}
		return nil
	}})
}

func (o *orders) names(mem *vfs.Mem) string {
	entries, err := mem.ReadDir("p")
	o.must(err)
	var text strings.Builder
	for _, e := range entries {
		info, err := e.Info()
		o.must(err)
		fmt.Fprint(&text, " ", strings.TrimLeft(e.Name(), "0"), ":", info.Size())
	}
	return text.String()
}

// read returns the content of all files of the log.
func (o *orders) read(mem *vfs.Mem) (string, *segment.Listing) {
	l, err := segment.List(mem, "p")
	o.must(err)
	var text strings.Builder
	for _, s := range l.Segments {
		for k, path := range s.Paths {
			if path != "" {
				b, err := vfs.ReadFile(mem, path, 1<<10)
				o.must(err)
				fmt.Fprintf(&text, "%d %d %x\n", s.Base, k, b)
			}
		}
	}
	return text.String(), l
}

func (o *orders) recover(mem *vfs.Mem, kills int) {
	names := o.names(mem)
	listed, l := o.read(mem)
	o.must(l.Apply(o.watch(mem, kills)))
	if applied, l := o.read(mem); applied != listed || l.Pending() {
		o.t.Fatalf("recovery makes%s of%s", o.names(mem), names)
	}
	if o.logs[listed] == "" {
		o.logs[listed] = names
	}
}

// cleaned writes a replacement with a batch at each offset.
func (o *orders) cleaned(env *segment.Environment, base int64, aborted bool, offsets ...int64) *segment.Cleaned {
	c, err := segment.CreateCleaned(env, base, 1)
	o.must(err)
	for _, offset := range offsets {
		b := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 1}, Timestamp: offset}))
		b.Stamp(offset, 0)
		o.must(c.Append(b))
	}
	if aborted {
		o.must(c.AddAborted(index.AbortedTxn{ProducerID: 1, First: base, Last: c.Next() - 1, LastStable: c.Next()}))
	}
	o.must(c.Finish(time.Unix(1, 0)))
	return c
}

// TestSwap_EveryOrder: whatever a file system keeps, the log has all old files or all new ones.
func TestSwap_EveryOrder(t *testing.T) {
	sample.Slow(t)
	for _, name := range []string{"merged", "without aborted", "split"} {
		t.Run(name, func(t *testing.T) {
			o, mem := &orders{t: t, logs: map[string]string{}, losses: map[string]bool{}}, vfs.NewMem()
			o.must(mem.Mkdir("p", 0o755))
			o.must(mem.SyncDir("."))
			env, count := &segment.Environment{FS: mem, Dir: "p"}, int64(2)
			if name != "merged" {
				count = 1
			}
			var old []*segment.Segment
			for i := range count {
				w := segment.NewSwap(env, nil, []*segment.Cleaned{o.cleaned(env, 4*i, i == 0, 4*i, 4*i+1, 4*i+2, 4*i+3)})
				o.must(w.Commit())
				o.must(w.Finish())
				old = append(old, w.New...)
			}
			before, _ := o.read(mem)
			env.FS = o.watch(mem, 1)
			var cleaned []*segment.Cleaned
			if name == "split" {
				cleaned = append(cleaned, o.cleaned(env, 0, false, 1), o.cleaned(env, 2, true, 3))
			} else {
				cleaned = append(cleaned, o.cleaned(env, 0, name == "merged", 1, 4*count-1))
			}
			w := segment.NewSwap(env, old, cleaned)
			o.must(w.Commit())
			o.must(w.Finish())
			after, _ := o.read(mem)
			for log, names := range o.logs {
				if log != before && log != after {
					t.Fatalf("neither the old log nor the new one is in%s", names)
				}
			}
			if len(o.logs) != 2 {
				t.Fatalf("%d states have %d logs, want the old and the new one", len(o.losses), len(o.logs))
			}
		})
	}
}
