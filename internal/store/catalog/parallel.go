package catalog

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/cgroup"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// parallelismMin is how many logs are worked on at once even with few processors, because most of them wait for
	// the disk.
	parallelismMin = 16
	// limitBytesPerLog is how much of the memory limit allows one more log. The recovery of a log has buffers of
	// about 2 MiB, so all of them together get an eighth of the limit.
	limitBytesPerLog = 16 << 20
)

// defaultParallelism returns how many logs are worked on at once: two for each processor, as far as memory and
// descriptors allow.
func defaultParallelism(processors int, memoryLimit func() int64) int {
	logs := int64(2 * processors)
	if logs > parallelismMin {
		logs = min(logs, memoryLimit()/limitBytesPerLog)
	}
	return withinDescriptors(int(max(logs, parallelismMin)))
}

// memoryLimit returns the lower of the limits of Go's runtime and of the control group, or math.MaxInt64.
func memoryLimit() int64 {
	group, err := cgroup.MemoryLimit(os.DirFS("/"))
	if err != nil || group == 0 { // A limit that cannot be read is no reason to refuse the store.
		group = math.MaxInt64
	}
	return min(group, debug.SetMemoryLimit(-1))
}

// withinDescriptors limits how many logs are worked on at once. Each needs two descriptors, and
// together they get an eighth of those of the process.
func withinDescriptors(logs int) int { return min(logs, max(vfs.DescriptorsMax()/16, 2)) }

// inParallel calls do for 0 to n-1, at most limit at a time, and joins the errors.
func inParallel(n, limit int, do func(i int) error) error {
	var errs errorList
	if limit == 1 { // on this goroutine, so that simulations are deterministic
		for i := range n {
			errs.add(do(i))
		}
		return errs.join()
	}
	var group sync.WaitGroup
	var next atomic.Int64
	var mu sync.Mutex
	for range min(n, limit) {
		group.Go(func() { // ends when nothing is left
			for {
				i := int(next.Add(1) - 1)
				if i >= n {
					return
				}
				if err := do(i); err != nil {
					mu.Lock()
					errs.add(err)
					mu.Unlock()
				}
			}
		})
	}
	group.Wait()
	return errs.join()
}

// each calls do for 0 to n-1, as many at a time as the options allow.
func (o *Options) each(n int, do func(i int)) {
	_ = inParallel(n, min(n, o.Parallelism), func(i int) error { do(i); return nil })
}
