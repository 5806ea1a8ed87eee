package bench

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

func TestPipelineRun_CommitsWhatItCounts(t *testing.T) {
	c := pipelineConfig(t)
	c.Writers, c.Bytes, c.FS = 2, 5000, oncelog.NewMemFS() // Two partitions have 20 records each.
	p := &pipelineRun{engine: newEngine(c, "run")}
	defer func() {
		if err := p.close(); err != nil {
			t.Error(err)
		}
	}()
	if err := p.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		// The transactions of a worker have at most 1, 2, 4, 8 and 16 records.
		if s, err := p.round(t.Context()); err != nil || s.bytes != 4000 || s.ops < 10 || s.ops > 40 {
			t.Fatalf("%d bytes in %d transactions, %v", s.bytes, s.ops, err)
		}
	}

	refuses := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
	refuses(p.rewind(t.Context()), "the end of 0 partitions")
	refuses(p.checkOutput(t.Context(), 1), "0 new records, want 1")
	if err := p.call(t.Context()); err != nil {
		t.Fatal(err)
	}
	refuses(p.checkOutput(t.Context(), 39), "40 new records, want 39")
	if err := errors.Join(p.rewind(t.Context()), p.call(t.Context())); err != nil {
		t.Fatal(err)
	}
	c.RecordBytes++
	refuses(p.checkOutput(t.Context(), 40), "differs from the input")
}

// Only the default copies its records, and the limits repeat the round of the default.
func TestReusingRun_CopiesNoRecords(t *testing.T) {
	c := pipelineConfig(t)
	c.Level, c.Bytes = "os", 4<<20
	usual := c.runSides(t.TempDir())[0].side.(*pipelineRun)
	defer func() {
		if err := usual.close(); err != nil {
			t.Error(err)
		}
	}()
	if err := errors.Join(usual.open(t.Context()), usual.run(t.Context(), 1)); err != nil {
		t.Fatal(err)
	}
	allocated := func(s side) int64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if _, err := s.round(t.Context()); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		return int64(after.TotalAlloc - before.TotalAlloc)
	}
	copying := allocated(usual)
	model := usual.last
	if reusing := allocated(reusingRun{usual}); copying-reusing < c.Bytes/2 {
		t.Errorf("a round of %d bytes allocates %d by default, and %d with ReuseRecords", c.Bytes, copying, reusing)
	}
	if usual.last != model {
		t.Errorf("the limits would repeat %+v, want %+v", usual.last, model)
	}
}

// slowDisk is a sink that counts the intact records that it gets. Its flushes wait for resume.
type slowDisk struct {
	lastBatch
	records, flushes atomic.Int64
	resume           chan struct{}
	flushErr         error
}

func (d *slowDisk) append(_ context.Context, _ writer, b batch.Batch) error {
	var records batch.Records
	for records.Reset(b); records.Next(); {
		if bytes.Equal(records.Record().Value, valueOf(100)) {
			d.records.Add(1)
		}
	}
	return errors.Join(b.CheckCRC(), records.Err())
}

func (d *slowDisk) flush(context.Context) error {
	<-d.resume
	d.flushes.Add(1)
	return d.flushErr
}

func TestRawRun_RepeatsTheTransactionsOfItsModel(t *testing.T) {
	for level, early := range map[string]int64{"os": 20, "fsync": (runFlightsMax + 1) * 3} {
		synctest.Test(t, func(t *testing.T) {
			c := pipelineConfig(t)
			c.Level = level
			disk := &slowDisk{resume: make(chan struct{})}
			r := &rawRun{config: c, model: &runTotals{calls: 1, transactions: 7}, sink: disk}
			prepared := make(chan error)
			go func() { prepared <- r.prepare(t.Context()) }()
			synctest.Wait()
			if got := disk.records.Load(); got != early {
				t.Errorf("%s: %d records before the first flush has ended, want %d", level, got, early)
			}
			close(disk.resume)
			err := <-prepared
			if flushes := disk.flushes.Load(); err != nil || disk.records.Load() != 20 || (flushes > 0) != (level == "fsync") || flushes > 4 {
				t.Fatalf("%s: %d records and %d flushes, %v", level, disk.records.Load(), flushes, err)
			}

			*r.model = runTotals{calls: 2, transactions: 8}
			if s, err := r.round(t.Context()); err != nil || s.ops != 8 || s.bytes != 4000 || disk.records.Load() != 60 {
				t.Errorf("%s: %d bytes in %d transactions, and %d records in all, %v", level, s.bytes, s.ops, disk.records.Load(), err)
			}
			disk.flushErr = errors.New("the disk has failed")
			if _, err := r.round(t.Context()); errors.Is(err, disk.flushErr) != (level == "fsync") {
				t.Errorf("%s: with a failing flush: %v", level, err)
			}
			disk.flushErr = nil
			r.input[1][batch.HeaderSize+20]++
			if _, err := r.round(t.Context()); err == nil {
				t.Errorf("%s: it overlooks a changed byte", level)
			}
		})
	}
}
