package journal

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// publisher is a member whose portions are written by a function of the test.
type publisher struct {
	portionLog
	pos, offset int64
}

func newPublisher(t *testing.T, j *Journal, partition int32, write func() bool) *publisher {
	p := &publisher{t: t, write: write}
	p.handle = j.Join([16]byte{}, partition, p)
	return p
}

func (p *publisher) publishValue(size int) {
	var builder batch.Builder
	o := batch.Plain
	o.BaseOffset = p.offset
	builder.Reset(nil, o)
	builder.Add(0, nil, make([]byte, size))
	b, err := builder.Finish()
	must(p.t, err)
	p.handle.Publish(b, 0, p.pos, p.offset, p.offset+1)
	p.pos += int64(len(b))
	p.offset++
}

// Entries that come while portions are written join the run, but none overtakes a large one.
func TestWindow_SmallEntriesJoinTheRun(t *testing.T) {
	mem := vfs.NewMem()
	mem.SetTuning(vfs.Tuning{PortionBytes: joinBytes})
	j := started(t, Options{FS: mem, Bytes: 4 << 20, Manual: true})
	var others [3]*publisher
	for i := range others {
		others[i] = newPublisher(t, j, int32(1+i), nil)
	}
	bulk := newPublisher(t, j, 0, func() bool {
		others[0].publishValue(100)
		others[1].publishValue(joinBytes)
		others[2].publishValue(100)
		return true
	})
	bulk.publishValue(joinBytes)
	if !j.TryFlush() {
		t.Fatal("nothing was flushed")
	}
	c, err := Read(mem, ".")
	must(t, err)
	defer c.Close()
	var partitions []int32
	for _, f := range c.Frames {
		partitions = append(partitions, f.Partition)
	}
	if c.Runs != 1 || !slices.Equal(partitions, []int32{0, 1}) || j.Stats().Queued != 2 {
		t.Errorf("%d runs have the partitions %v, and %d entries are queued", c.Runs, partitions, j.Stats().Queued)
	}
}

// Bulk load fills the window, up to 8 MiB, for each run. Its portions take much longer than a flush of the journal.
func TestWindow_OnlyBesideFrequentSmallAppends(t *testing.T) {
	const batchBytes, batchesMax = 256 << 10, 32
	for _, c := range []struct {
		name                   string
		smallEvery, partitions int
		want                   int // batches of the last run
	}{
		{"frequent", 1, 1, windowBytesMin / batchBytes},
		{"rare", 20, 1, batchesMax},
		{"many partitions", 1, 16, batchesMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			mem := vfs.NewMem()
			mem.SetTuning(vfs.Tuning{PortionBytes: portionBytesDefault})
			j, err := Start(Options{FS: mem, Dir: ".", Bytes: 16 << 20, Delay: never})
			must(t, err)
			defer j.Close()
			var bulk []*publisher
			for i := range int32(c.partitions) {
				bulk = append(bulk, newPublisher(t, j, i, func() bool {
					time.Sleep(50 * time.Millisecond)
					return true
				}))
			}
			batches := 0
			for run := range 21 {
				if run%c.smallEvery == 0 {
					j.NoteSmall()
				}
				j.flushMu.Lock() // Otherwise the journal's goroutine would begin with a part of the batches.
				for batches = 0; batches < batchesMax && !j.IsWindowClosed(); batches++ {
					bulk[batches%len(bulk)].publishValue(batchBytes)
				}
				j.release()
				must(t, j.Flush(t.Context()))
			}
			if batches != c.want {
				t.Errorf("%s: the last run has %d batches, want %d", c.name, batches, c.want)
			}
		})
	}
}
