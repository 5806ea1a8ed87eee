package serve

import (
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/bits"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/cgroup"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/internal/tier/manager"
	"github.com/oncelog/oncelog/internal/tier/points"
)

// memoryLimit is the memory that the process may use. The zero value is no limit.
type memoryLimit struct {
	bytes   int64
	source  string
	goBytes int64 // for Go's runtime; math.MaxInt64: no limit
	sizes   []any // the properties that fit has chosen, with their values
}

// findLimit reads the limit of the process. goBytes is what GOMEMLIMIT sets, or 0 without that variable.
//
// Go gets three quarters of a control group's limit. The rest is for what the kernel charges to the group: socket
// buffers, the program's code, and the page cache.
func (s *serving) findLimit(root fs.FS, goBytes int64) {
	group, err := cgroup.MemoryLimit(root)
	if err != nil {
		s.warn("the memory limit of the control group is unknown: %v. If there is one, set GOMEMLIMIT to three quarters of it", err)
	}
	switch isSet := goBytes > 0 && goBytes < math.MaxInt64; {
	case group == 0 && isSet:
		s.limit = memoryLimit{bytes: goBytes, source: "GOMEMLIMIT", goBytes: goBytes}
	case group == 0:
	case isSet && goBytes < group/4*3:
		s.limit = memoryLimit{bytes: goBytes / 3 * 4, source: "GOMEMLIMIT", goBytes: goBytes}
	default:
		s.limit = memoryLimit{bytes: group, source: "cgroup", goBytes: cmp.Or(goBytes, group/4*3)}
		if goBytes > group/10*9 {
			s.warn("GOMEMLIMIT leaves too little of the control group's %s, so the kernel may kill the broker: remove it, or set it to %d",
				ui.SizeText(group), group/4*3)
		}
	}
}

// explicitGoLimit returns the limit that GOMEMLIMIT has given the runtime, or 0 if the variable is empty.
func explicitGoLimit(variable string) int64 {
	if variable == "" {
		return 0
	}
	return debug.SetMemoryLimit(-1)
}

// sized is a size whose default shrinks with the memory limit.
type sized struct {
	property        string
	share           float64 // of the limit
	least, standard int64
	value           int64 // that the configuration sets, or 0
	set             func(int64)
	inHeap          bool // the kernel cannot take this memory back
}

const (
	requestProperty = "socket.request.max.bytes"
	// baseBytes is what a broker with few partitions needs besides its buffers.
	baseBytes = 16 << 20
	// mappedStandard is the default of oncelog.Options.MappedBytes.
	mappedStandard int64 = 256 << 20 << (4 * (bits.UintSize / 64))
)

// sizes returns the sizes that this broker uses. The shares in the heap leave room for one request of the largest
// size, which may exceed the clients' account.
func (s *serving) sizes() []sized {
	o, store := &s.options, &s.options.Store
	batchBytes, _ := strconv.ParseInt(o.Topics["max.message.bytes"], 10, 64) // 0 if it is not set
	all := []sized{
		{"queued.max.request.bytes", 1. / 8, 4 << 20, max(512<<20, int64(o.RequestBytesMax)), int64(o.MemoryMax),
			func(n int64) { o.MemoryMax, o.LargeRequestsAlone = int(n), true }, true},
		{requestProperty, 2. / 5, max(8<<20, batchBytes+1<<20), 100 << 20, int64(o.RequestBytesMax), func(n int64) { o.RequestBytesMax = int(n) }, true},
		{socketProperty, 1. / 2048, 64 << 10, 2 << 20, int64(o.SocketBufferBytes), func(n int64) { o.SocketBufferBytes = int(n) }, false},
		{writeBufferProperty, 1. / 16, writeBufferBytesMin, catalog.DefaultMemoryBytes, store.MemoryBytes, func(n int64) { store.MemoryBytes = n }, true},
	}
	if c := o.Cluster; c != nil {
		all = append(all, sized{clusterBufferProperty, 1. / 8, node.BufferBytesMin, node.DefaultBufferBytes, c.BufferBytes, func(n int64) { c.BufferBytes = n }, true})
	} else {
		all = append(all, sized{tailProperty, 1. / 8, tailBytesMin, catalog.DefaultMemoryBytes, store.TailBytes, func(n int64) { store.TailBytes = n }, false})
	}
	if !store.Pread {
		all = append(all, sized{"oncelog.mapped.bytes", 1. / 8, segment.WindowStride, mappedStandard, store.MappedBytes, func(n int64) { store.MappedBytes = n }, false})
	}
	if c := &store.Compaction; !c.Disabled {
		all = append(all, sized{"log.cleaner.dedupe.buffer.size", 1. / 16, 1 << 20, cleaner.DefaultMapBytes, c.MapBytes, func(n int64) { c.MapBytes = n }, true})
	}
	if t := &store.Tier; s.tier.URL != "" {
		all = append(all, sized{"oncelog.tier.cache.bytes", 1. / 16, 8 << 20, fetcher.DefaultCacheBytes, t.CacheBytes, func(n int64) { t.CacheBytes = n }, true})
		if t.RestorePointInterval >= 0 {
			all = append(all, sized{pointBufferProperty, 1. / 16, points.BufferBytesMin, points.BufferBytesMax, t.RestorePointBufferBytes,
				func(n int64) { t.RestorePointBufferBytes = n }, true})
		}
	}
	return all
}

// fit lowers the defaults to their shares of the limit. It leaves what the configuration sets, and warns if the
// sizes together exceed the limit.
func (s *serving) fit() {
	limit := s.limit.bytes
	if limit == 0 {
		return
	}
	needed, raised := int64(baseBytes), []string(nil)
	for _, b := range s.sizes() {
		bytes := min(max(int64(b.share*float64(limit))&^(4<<10-1), b.least), b.standard)
		if b.value == 0 && bytes < b.standard {
			b.set(bytes)
			s.limit.sizes = append(s.limit.sizes, b.property, bytes)
			if b.property == requestProperty {
				s.warn("the memory limit of %s lowers %s to %d: keep the requests of clients below that, or allow 256 MiB", ui.SizeText(limit), b.property, bytes)
			}
		}
		if b.inHeap {
			needed += min(cmp.Or(b.value, bytes), unlimited)
			if b.value > bytes {
				raised = append(raised, b.property)
			}
		}
	}
	s.options.Limits.StateBytes = s.limit.stateBytes()
	if s.tier.URL != "" {
		needed += manager.CheckMemory(s.options.Store.Tier.CacheBytes)
	}
	if needed <= limit {
		return
	}
	advice := "raise the limit"
	if len(raised) > 0 {
		advice += ", or lower or remove " + strings.Join(raised, ", ")
	}
	s.warn("the buffers and the largest request can take %s, and the memory limit (%s) is %s, so the broker may run out of memory: %s",
		ui.SizeText(needed), s.limit.source, ui.SizeText(limit), advice)
}

func (s *serving) warn(format string, args ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, args...))
}

// stateBytes returns the budget for what clients can make the broker keep. The rest of the limit is for buffers and
// garbage.
func (l *memoryLimit) stateBytes() int { return int(min(l.bytes/2, math.MaxInt)) }

// apply gives Go's runtime its limit. Call the result at the end.
func (l *memoryLimit) apply() (undo func()) {
	if l.bytes == 0 {
		return func() {}
	}
	before := debug.SetMemoryLimit(l.goBytes)
	return func() { debug.SetMemoryLimit(before) }
}

// log logs the limit and the sizes that follow from it, if there is one.
func (l *memoryLimit) log(logger *slog.Logger) {
	if l.bytes == 0 {
		return
	}
	var goLimit any = l.goBytes
	if l.goBytes == math.MaxInt64 {
		goLimit = "off"
	}
	args := append([]any{"limit", l.bytes, "source", l.source, "go_limit", goLimit}, l.sizes...)
	logger.Info("sized the buffers for the memory limit", append(args, "state_budget", l.stateBytes())...)
}
