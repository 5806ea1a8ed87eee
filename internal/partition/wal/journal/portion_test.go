package journal

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// portionLog is a member that can write its portions.
type portionLog struct {
	waitingLog
	write func() bool
}

func (l *portionLog) SyncRange(_, _ int64) bool { return l.write() }

// TestPortions_WrittenInParallel lets each write wait for all others. One of them declines. The run
// must have the batches in the order of publishing, with one reference for each written batch.
func TestPortions_WrittenInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs, declining = 3, 1
		mem := vfs.NewMem()
		mem.SetTuning(vfs.Tuning{PortionBytes: 100})
		j, err := Start(Options{FS: mem, Dir: ".", Bytes: BytesMin, Delay: never})
		must(t, err)
		defer j.Close()
		var all sync.WaitGroup
		all.Add(logs)
		var members [logs]*portionLog
		for i := range members {
			m := &portionLog{t: t, write: func() bool {
				all.Done()
				all.Wait()
				return i != declining
			}}
			m.handle, members[i] = j.Join([16]byte{}, int32(i), m), m
		}
		var want []Frame
		for offset := range int64(2) {
			for i, m := range members {
				var builder batch.Builder
				o := batch.Plain
				o.BaseOffset = offset
				builder.Reset(nil, o)
				builder.Add(0, nil, []byte{byte(i)})
				b, err := builder.Finish()
				must(t, err)
				f := Frame{Partition: int32(i), Kind: KindReference, CRC: batch.Batch(b).CRC(), First: offset, Next: offset + 1}
				if f.Pos, f.Length = offset*int64(len(b)), int64(len(b)); i == declining {
					f.Kind, f.CRC = KindBytes, 0
				}
				m.handle.Publish(b, 0, f.Pos, f.First, f.Next)
				want = append(want, f)
			}
		}
		must(t, j.Flush(t.Context()))
		c, err := Read(mem, ".")
		must(t, err)
		defer c.Close()
		for i := range c.Frames {
			c.Frames[i].at = 0
		}
		if c.Runs != 1 || !slices.Equal(c.Frames, want) {
			t.Errorf("%d runs have\n%+v\nwant\n%+v", c.Runs, c.Frames, want)
		}
	})
}

// TestPortions_JoinLargeOne checks that a portion from a quarter of the size on is written once only together
// with a large one.
func TestPortions_JoinLargeOne(t *testing.T) {
	const large = 4000
	for _, c := range []struct {
		sizes []int
		want  []bool
	}{
		{[]int{large / 2, large / 2, large / 2}, []bool{false, false, false}},
		{[]int{large / 4, large, large / 8}, []bool{true, true, false}},
	} {
		mem := vfs.NewMem()
		mem.SetTuning(vfs.Tuning{PortionBytes: large})
		j, err := Start(Options{FS: mem, Dir: ".", Bytes: 1 << 20, Delay: never})
		must(t, err)
		written := make([]bool, len(c.sizes))
		for i, size := range c.sizes {
			m := &portionLog{t: t, write: func() bool {
				written[i] = true
				return true
			}}
			m.handle = j.Join([16]byte{}, int32(i), m)
			var builder batch.Builder
			builder.Reset(nil, batch.Plain)
			builder.Add(0, nil, make([]byte, size))
			b, err := builder.Finish()
			must(t, err)
			m.handle.Publish(b, 0, 0, 0, 1)
		}
		must(t, j.Flush(t.Context()))
		must(t, j.Close())
		if !slices.Equal(written, c.want) {
			t.Errorf("of portions with %v bytes, %v were written once, want %v", c.sizes, written, c.want)
		}
	}
}

// TestPortions_SoonerWithManyPartitions checks that portions of a third of the size are written once only if many
// partitions are busy, and only if a run has many such portions.
func TestPortions_SoonerWithManyPartitions(t *testing.T) {
	const large = 16 << 10
	var builder batch.Builder
	second := batch.Plain
	second.BaseOffset = 1
	builder.Reset(nil, second)
	builder.Add(0, nil, make([]byte, large/3))
	b, err := builder.Finish()
	must(t, err)
	for _, c := range []struct{ busy, portions, want int }{
		{busy: 20, portions: 20},
		{busy: 64, portions: 4},
		{busy: 64, portions: 20, want: 20},
	} {
		mem := vfs.NewMem()
		mem.SetTuning(vfs.Tuning{PortionBytes: large})
		j := started(t, Options{FS: mem, Manual: true})
		written := 0
		for i := range c.busy {
			m := &portionLog{t: t, write: func() bool {
				written++
				return true
			}}
			m.handle = j.Join([16]byte{}, int32(i), m)
			m.handle.PublishLarge(0, 0, 1, 0, 1, 0)
			j.Run()
		}
		for h := range j.members {
			if int(h.key.Partition) < c.portions {
				h.Publish(b, 0, 1, 1, 2)
			}
		}
		j.TryFlush()
		if written != c.want {
			t.Errorf("%+v: %d portions were written once", c, written)
		}
	}
}

// copyingFS is a file system that copies on write.
type copyingFS struct{ vfs.FS }

func (copyingFS) Place(string) (vfs.Place, error) { return vfs.Place{Name: "btrfs", Copies: true}, nil }

func TestPortions_NotOnCopyingFileSystem(t *testing.T) {
	for fsys, want := range map[vfs.FS]bool{vfs.NewMem(): true, copyingFS{vfs.NewMem()}: false} {
		j, err := Start(Options{FS: fsys, Dir: ".", Bytes: 1 << 20, Manual: true})
		must(t, err)
		if got := j.WritesOnce(); got != want {
			t.Errorf("%T: portions are written once: %t, want %t", fsys, got, want)
		}
		must(t, j.Close())
	}
}
