package log

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// countFiles reopens the log on a file system that counts its operations from then on.
func (b *bed) countFiles() *faultfs.FS {
	counted := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = counted
	b.reopen()
	counted.SetPlan(faultfs.Plan{})
	return counted
}

// changeFile replaces the content of a file.
func (b *bed) changeFile(path string, change func([]byte) []byte) {
	b.t.Helper()
	content, err := vfs.ReadFile(b.fs, path, 1<<30)
	if err == nil {
		err = vfs.Replace(b.fs, path, change(content))
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// pathOf returns the path of a file of the i-th segment.
func (b *bed) pathOf(i int, extension string) string {
	return strings.TrimSuffix(slices.Collect(b.l.Segments())[i].Path, ".log") + extension
}

// firstAborted returns the aborted transactions of a read of the first batch.
func (b *bed) firstAborted() []index.AbortedTxn {
	b.t.Helper()
	f, err := b.l.Read(0, ReadOptions{Isolation: ReadCommitted, BytesMax: -1})
	if err != nil {
		b.t.Fatal(err)
	}
	defer f.Close()
	return slices.Clone(f.Aborted)
}

func TestRead_CommittedStopsEarly(t *testing.T) {
	b := newDirectBed(t, Config{})
	for id := range int64(30) {
		b.append(plain(1, "x"))
		b.append(transactional(batch.Producer{ID: id}, 0, 1))
		b.mark(batch.Producer{ID: id}, false)
		succeed(t, b.l.Roll())
	}
	counted := b.countFiles()
	if got := b.firstAborted(); len(got) > 0 || counted.Count(faultfs.Open) > 4 {
		t.Errorf("the read has opened %d files, and found %v", counted.Count(faultfs.Open), got)
	}
}

// A transaction spans 30 segments, of which only the tenth has another aborted one.
func TestRead_CommittedSkipsSegments(t *testing.T) {
	b := newDirectBed(t, Config{})
	long, short := batch.Producer{ID: 1}, batch.Producer{ID: 2}
	b.append(transactional(long, 0, 1))
	for i := range 30 {
		if i == 10 {
			b.append(transactional(short, 0, 1))
			b.mark(short, false)
		}
		b.append(plain(1, "x"))
		succeed(t, b.l.Roll())
	}
	b.mark(long, false)
	counted := b.countFiles()
	if got, err := b.l.indexedAborted(0, 1); err != nil || len(got) != 1 || counted.Count(faultfs.Map) > 0 {
		t.Errorf("the search has mapped %d files, and found %v, %v", counted.Count(faultfs.Map), got, err)
	}
	v := b.l.view.Load()
	if first, second := b.l.nextAborting(v, 0), b.l.nextAborting(v, 10); first != 10 || second != 30 {
		t.Errorf("a search visits the segments %d and %d, want 10 and 30", first, second)
	}
	// The last stable offset of the short transaction now claims that the long one had ended.
	b.changeFile(b.pathOf(10, ".txnindex"), func(content []byte) []byte {
		content[index.TxnEntrySize-1] = 12
		return content
	})
	b.reopen()
	if got := b.firstAborted(); len(got) != 1 || got[0].ProducerID != long.ID {
		t.Errorf("after damage the read has found %v", got)
	}
}

func TestOffsetForTime_ReadsSummaries(t *testing.T) {
	const segments, records = 12, 10
	b := newDirectBed(t, Config{IndexIntervalBytes: 1})
	for i := range int64(segments * records) {
		b.append(timed(1, 1000+i))
		if i%records == records-1 {
			succeed(t, b.l.Roll())
		}
	}
	find := func(offset int64) {
		t.Helper()
		if got, err := b.l.OffsetForTime(1000+offset, ReadUncommitted); err != nil || got.Offset != offset {
			t.Fatalf("found %+v, %v, want offset %d", got, err, offset)
		}
	}
	counted := b.countFiles()
	find(105)
	if n := counted.Count(faultfs.Map); n > 2 {
		t.Errorf("the search has mapped %d files, want those of one segment", n)
	}
	if known := len(*b.l.summary.Load().newest.Load()); known != 11 {
		t.Errorf("later searches can skip %d segments, want 11", known)
	}
	for _, extension := range []string{".index", ".timeindex"} {
		for _, damage := range []func([]byte) []byte{
			func(b []byte) []byte { return b[:len(b)-24] },
			func(b []byte) []byte { return b[:len(b)-1] },
			func(b []byte) []byte { clear(b[len(b)-12:]); return b },
			func(b []byte) []byte { b[len(b)-5] ^= 2; return b },
			func(b []byte) []byte { b[len(b)-1] ^= 1; return b },
			func([]byte) []byte { return nil },
		} {
			path := b.pathOf(3, extension)
			whole, err := vfs.ReadFile(b.fs, path, 1<<20)
			succeed(t, err)
			b.changeFile(path, damage)
			b.reopen()
			find(105)
			find(39)
			b.reopen()
			succeed(t, vfs.Replace(b.fs, path, whole))
		}
	}
}
