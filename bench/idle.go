package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cleanMark is the file that exists after a clean stop. Without it every partition is
// recovered.
const cleanMark = ".kafka_cleanshutdown"

// idlePartitions is a store with many partitions of one batch each.
type idlePartitions struct {
	engine *engine
	// Resources that the last opening needed, for each partition.
	resident, descriptors, goroutines float64
	own                               process // what a store needs without partitions
	created                           float64 // ms that opening the empty store and creating its topic took
}

// make fills the store and closes it.
func (i *idlePartitions) make(ctx context.Context) error {
	e := i.engine
	if err := descriptorsOf(e.config.Partitions); err != nil {
		return err
	}
	if err := i.countOwn(ctx); err != nil {
		return err
	}
	start := time.Now()
	if err := e.open(ctx); err != nil {
		return err
	}
	i.created = time.Since(start).Seconds() * 1e3
	for p := range e.config.Partitions {
		s := newSource(e.config, int64(1+p)<<32)
		if err := s.fill(1); err != nil {
			return err
		}
		if err := e.append(ctx, writer{partition: p}, s.next()); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	err := e.store.Close(ctx)
	e.store = nil
	return err
}

// countOwn counts the goroutines and the descriptors of an empty store.
func (i *idlePartitions) countOwn(ctx context.Context) error {
	e := newEngine(i.engine.config, filepath.Join(i.engine.parent, "empty"))
	if err := e.newDirectory(); err != nil {
		return err
	}
	before := countProcess()
	if err := e.reopen(ctx); err != nil {
		return err
	}
	runtime.GC() // Goroutines that only help with the start end meanwhile.
	after := countProcess()
	i.own = process{descriptors: after.descriptors - before.descriptors, goroutines: after.goroutines - before.goroutines}
	return e.close()
}

// open measures the time to open the store, in ms, after a clean or an unclean stop.
func (i *idlePartitions) open(ctx context.Context, clean bool) (float64, error) {
	e := i.engine
	if !clean {
		if err := os.Remove(filepath.Join(e.dir, cleanMark)); err != nil {
			return 0, err
		}
	}
	debug.FreeOSMemory() // otherwise the store would first reuse free memory of other trials
	before := countProcess()
	start := time.Now()
	if err := e.reopen(ctx); err != nil {
		return 0, err
	}
	took := time.Since(start)
	runtime.GC()
	after, n := countProcess(), float64(e.config.Partitions)
	i.resident = max(0, float64(after.resident-before.resident)/1024) / n
	i.descriptors = float64(max(0, after.descriptors-before.descriptors-i.own.descriptors)) / n
	i.goroutines = float64(max(0, after.goroutines-before.goroutines-i.own.goroutines)) / n
	err := errors.Join(e.checkPartitions(), e.store.Close(context.Background()))
	e.store = nil
	return took.Seconds() * 1e3, err
}

func (i *idlePartitions) close() error {
	e := i.engine
	var err error
	if e.store != nil {
		err = e.store.Close(context.Background())
	}
	return errors.Join(err, os.RemoveAll(e.dir))
}

// process has the resources that the program uses.
type process struct {
	resident                int64 // bytes
	descriptors, goroutines int
}

func countProcess() process {
	p := process{goroutines: runtime.NumGoroutine(), resident: field(readText("/proc/self/status"), "VmRSS:") << 10}
	if names, err := os.ReadDir("/proc/self/fd"); err == nil {
		p.descriptors = len(names)
	}
	return p
}

// diskOf returns the disk space of a directory in bytes, without the store's own files
// (oncelog.*).
func diskOf(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var s unix.Stat_t
		if err := unix.Lstat(name, &s); err != nil {
			return &fs.PathError{Op: "lstat", Path: name, Err: err}
		}
		if d.IsDir() || !strings.HasPrefix(d.Name(), "oncelog.") {
			sum += int64(s.Blocks) * 512
		}
		return nil
	})
	return sum, err
}

// descriptorsOf returns an error if the limit of open files is too low for that many
// partitions.
func descriptorsOf(partitions int) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if need := uint64(4*partitions + 256); limit.Cur < need {
		return fmt.Errorf("%d partitions may need %d open files, the limit is %d; raise it: ulimit -n %d", partitions, need, limit.Cur, need)
	}
	return nil
}

// The limits of goal P15, for 10 000 partitions.
const (
	idleAll         = 10_000
	idleCreate      = 3000.0  // ms
	idleCleanOpen   = 2000.0  // ms
	idleUncleanOpen = 10000.0 // ms
)

// idleSides returns the sides and goals of P15. With fewer than 10 000 partitions, the
// limits of the time to create and open them are proportionally lower.
func idleSides(c *Config, dir string) ([]namedSide, []goal) {
	idle := &idlePartitions{engine: newEngine(c, dir)}
	n, share := c.Partitions, float64(c.Partitions)/idleAll
	side := func(name string, unit Metric, f *figure) namedSide {
		return namedSide{name: name, params: fmt.Sprintf("idle/partitions=%d", n), metric: unit, side: f}
	}
	value := func(v *float64) *figure {
		return &figure{measure: func(context.Context) (float64, error) { return *v, nil }}
	}
	disk := &figure{measure: func(context.Context) (float64, error) {
		size, err := diskOf(idle.engine.dir)
		return float64(size) / 1024 / float64(n), err
	}}
	clean := &figure{make: idle.make, end: idle.close,
		measure: func(ctx context.Context) (float64, error) { return idle.open(ctx, true) }}
	unclean := &figure{measure: func(ctx context.Context) (float64, error) { return idle.open(ctx, false) }}
	sides := []namedSide{
		side("open clean", unitMilliseconds, clean),
		side("create", unitMilliseconds, value(&idle.created)),
		side("resident", unitKiB, value(&idle.resident)),
		side("descriptors", unitCount, value(&idle.descriptors)),
		side("goroutines", unitCount, value(&idle.goroutines)),
		side("disk", unitKiB, disk),
		side("open unclean", unitMilliseconds, unclean),
	}
	all := counted(n, "partition")
	return sides, []goal{
		{id: "P15/create", what: "time to create " + all + ", measured once", metric: unitMilliseconds, engine: "create", bound: atMost(idleCreate * share)},
		{id: "P15/clean", what: "startup with " + all + " after a clean stop", metric: unitMilliseconds, engine: "open clean", bound: atMost(idleCleanOpen * share)},
		{id: "P15/unclean", what: "startup with " + all + " after a crash", metric: unitMilliseconds, engine: "open unclean", bound: atMost(idleUncleanOpen * share)},
		{id: "P15/memory", what: "resident memory of the store, per partition", metric: unitKiB, engine: "resident", bound: atMost(64)},
		{id: "P15/disk", what: "disk space per partition", metric: unitKiB, engine: "disk", bound: atMost(64)},
		{id: "P15/goroutines", what: "goroutines per partition", metric: unitCount, engine: "goroutines", bound: bound{limit: 0.05, most: true, text: "0"}},
		{id: "P15/descriptors", what: "open files per partition", metric: unitCount, engine: "descriptors", bound: bound{limit: 4.1, most: true, text: "≤ 4"}},
	}
}

// busyMemory measures by how much the heap and the stacks grow when idle partitions
// become busy, in KiB for each partition. Mapped memory does not count.
func busyMemory(c *Config, dir string) *figure {
	e := newEngine(c, dir)
	return &figure{
		measure: func(ctx context.Context) (float64, error) {
			if err := e.open(ctx); err != nil {
				return 0, err
			}
			before := ownMemory()
			if err := e.fill(ctx); err != nil {
				return 0, err
			}
			grown := max(0, ownMemory()-before)
			return float64(grown) / 1024 / float64(c.Partitions), e.close()
		},
		end: e.close,
	}
}

// ownMemory returns the size of the heap in use and the stacks, after a garbage
// collection.
func ownMemory() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// writtenBytes measures how many bytes the process writes for each appended byte, until
// the store is closed.
func writtenBytes(c *Config, dir string) *figure {
	e := newEngine(c, dir)
	return &figure{
		measure: func(ctx context.Context) (float64, error) {
			if err := e.open(ctx); err != nil {
				return 0, err
			}
			// The first append creates files. Do not count that.
			if err := e.once(ctx); err != nil {
				return 0, err
			}
			settle(ctx, bytesWritten)
			before := bytesWritten()
			s, err := newLoad(c, c.stage(), e).run(ctx, c.Length)
			if err != nil || s.bytes == 0 {
				return 0, err
			}
			if err := e.store.Close(ctx); err != nil {
				return 0, err
			}
			written := bytesWritten() - before
			e.store = nil
			return float64(written) / float64(s.bytes), os.RemoveAll(e.dir)
		},
		end: e.close,
	}
}

// bytesWritten returns the number of bytes that the process has passed to write and
// similar system calls.
func bytesWritten() int64 { return field(readText("/proc/self/io"), "wchar:") }

// writtenSides returns the sides and goals of P16.
func writtenSides(small, large, bulk, busy *Config, dir string) ([]namedSide, []goal) {
	side := func(name string, unit Metric, c *Config, f *figure) namedSide {
		return namedSide{name: name, params: c.name(), metric: unit, side: f}
	}
	sides := []namedSide{
		side("written small", unitWritten, small, writtenBytes(small, filepath.Join(dir, "small"))),
		side("written large", unitWritten, large, writtenBytes(large, filepath.Join(dir, "large"))),
		side("written bulk", unitWritten, bulk, writtenBytes(bulk, filepath.Join(dir, "bulk"))),
		side("busy memory", unitKiB, busy, busyMemory(busy, filepath.Join(dir, "busy"))),
	}
	return sides, []goal{
		{id: "P16/small", what: fmt.Sprintf("write amplification, %s batches, %d writers", bytesText(int64(small.RecordBytes)), small.Writers), metric: unitWritten, engine: "written small", bound: atMost(2.1)},
		{id: "P16/large", what: fmt.Sprintf("write amplification, %s batches, %d writers", bytesText(int64(large.RecordBytes)), large.Writers), metric: unitWritten, engine: "written large", bound: atMost(1.1)},
		{id: "P16/bulk", metric: unitWritten, engine: "written bulk", bound: atMost(1.2),
			what: fmt.Sprintf("write amplification, %s batches, %d writers", bytesText(int64(bulk.RecordBytes)), bulk.Writers)},
		{id: "P16/memory", what: "extra heap and stack when a partition becomes busy", metric: unitKiB, engine: "busy memory", bound: atMost(64)},
	}
}
