package serve

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
)

const mib = 1 << 20

// container returns the files of a process in a control group with this memory.max.
func container(limit any) fstest.MapFS {
	return fstest.MapFS{
		"proc/self/cgroup":         {Data: []byte("0::/\n")},
		"proc/self/mountinfo":      {Data: []byte("30 25 0:26 / /sys/fs/cgroup ro - cgroup2 cgroup rw\n")},
		"sys/fs/cgroup/memory.max": {Data: fmt.Appendln(nil, limit)},
	}
}

func fitted(t *testing.T, limit any, file, flags string) *serving {
	t.Helper()
	s, err := configured(t, file, nil, strings.Fields("--data data "+flags)...)
	mustSucceed(t, err)
	s.findLimit(container(limit), 0)
	s.fit()
	mustSucceed(t, s.options.Validate())
	return s
}

func checkWarning(t *testing.T, s *serving, want string) {
	t.Helper()
	if got := strings.Join(s.warnings, "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}

func TestFindLimit(t *testing.T) {
	for _, c := range []struct {
		group   any
		goBytes int64
		want    memoryLimit
		warning string
	}{
		{group: "max"},
		{group: "max", goBytes: math.MaxInt64}, // GOMEMLIMIT=off
		{"max", 256 * mib, memoryLimit{bytes: 256 * mib, source: "GOMEMLIMIT", goBytes: 256 * mib}, ""},
		{256 * mib, 0, memoryLimit{bytes: 256 * mib, source: "cgroup", goBytes: 192 * mib}, ""},
		{256 * mib, 200 * mib, memoryLimit{bytes: 256 * mib, source: "cgroup", goBytes: 200 * mib}, ""},
		{1024 * mib, 192 * mib, memoryLimit{bytes: 256 * mib, source: "GOMEMLIMIT", goBytes: 192 * mib}, ""},
		{256 * mib, 256 * mib, memoryLimit{bytes: 256 * mib, source: "cgroup", goBytes: 256 * mib}, "set it to 201326592"},
		{256 * mib, math.MaxInt64, memoryLimit{bytes: 256 * mib, source: "cgroup", goBytes: math.MaxInt64}, "GOMEMLIMIT leaves too little"},
		{"damaged", 0, memoryLimit{}, "limit of the control group is unknown"},
		{"damaged", 256 * mib, memoryLimit{bytes: 256 * mib, source: "GOMEMLIMIT", goBytes: 256 * mib}, "is unknown"},
	} {
		s := new(serving)
		if s.findLimit(container(c.group), c.goBytes); !reflect.DeepEqual(s.limit, c.want) {
			t.Errorf("a group of %v and GOMEMLIMIT of %d give %+v, want %+v", c.group, c.goBytes, s.limit, c.want)
		}
		checkWarning(t, s, c.warning)
	}
}

const asNode = "--node 1 --cluster 1=127.0.0.1:9191 "

// TestFit_Shares has the values of the table in docs/reference/limits.md.
func TestFit_Shares(t *testing.T) {
	s := fitted(t, 256*mib, "", "--tier s3://logs/a")
	o, store := s.options, s.options.Store
	got := []int64{int64(o.MemoryMax), int64(o.RequestBytesMax), int64(o.SocketBufferBytes), store.MemoryBytes, store.TailBytes,
		store.MappedBytes, store.Compaction.MapBytes, store.Tier.CacheBytes, store.Tier.RestorePointBufferBytes}
	if want := []int64{32 * mib, 0, 128 << 10, 16 * mib, 32 * mib, 32 * mib, 16 * mib, 16 * mib, 16 * mib}; !reflect.DeepEqual(got, want) {
		t.Errorf("the sizes are %d, want %d", got, want)
	}
	checkWarning(t, s, "")

	s = fitted(t, 256*mib, "oncelog.pread=true", asNode+"--tier s3://logs/a")
	if o := s.options; o.Cluster.BufferBytes != 32*mib || o.Store.TailBytes != 0 || o.Store.MappedBytes != 0 { // the store would refuse the last two
		t.Errorf("a node has %+v and %+v", o.Cluster, o.Store)
	}
	checkWarning(t, s, "")
}

func TestFit_DefaultsStay(t *testing.T) {
	for _, flags := range []string{"--tier s3://logs/a", asNode} {
		plain, err := configured(t, "", nil, strings.Fields("--data data "+flags)...)
		mustSucceed(t, err)
		for _, limit := range []any{"max", int64(32 << 30), int64(1 << 50)} {
			s := fitted(t, limit, "", flags)
			s.options.Limits = plain.options.Limits // They have no default without a limit.
			if !reflect.DeepEqual(s.options, plain.options) {
				t.Errorf("a limit of %v changes the options to %+v", limit, s.options)
			}
			checkWarning(t, s, "")
		}
	}
}

func TestFit_ExplicitWins(t *testing.T) {
	const file = limitsFile + "queued.max.request.bytes=8388608\nsocket.request.max.bytes=4194304\noncelog.socket.buffer.bytes=-1\noncelog.write.buffer.bytes=33554432\n" +
		"oncelog.mapped.bytes=1073741824\nlog.cleaner.dedupe.buffer.size=4096\noncelog.tier.cache.bytes=67108864\noncelog.tier.checkpoint.buffer.bytes=25165824\n"
	for flags, more := range map[string]string{"": "oncelog.tail.bytes=67108864", asNode: "oncelog.cluster.buffer.bytes=67108864"} {
		flags += "--tier s3://logs/a"
		s, unlimited := fitted(t, 256*mib, file+more, flags), fitted(t, "max", file+more, flags)
		s.options.Limits.StateBytes = 0 // Each kind has a limit of its own.
		if !reflect.DeepEqual(s.options, unlimited.options) || len(s.limit.sizes) > 0 {
			t.Errorf("the limit sets %v", s.limit.sizes)
		}
		if len(s.warnings) != len(unlimited.warnings) {
			t.Errorf("the limit adds a warning: %q", s.warnings)
		}
	}
}

func TestFit_Warnings(t *testing.T) {
	for _, c := range []struct {
		limit         int
		file, warning string
	}{
		{256 * mib, "socket.request.max.bytes=104857600", ""}, // as in Kafka's server.properties
		{256 * mib, "queued.max.request.bytes=536870912", "is 256 MiB, so the broker may run out of memory: raise the limit, or lower or remove queued.max.request.bytes"},
		{256 * mib, "queued.max.request.bytes=-1", "lower or remove queued.max.request.bytes"},
		{256 * mib, "oncelog.write.buffer.bytes=134217728", "lower or remove oncelog.write.buffer.bytes"},
		{256 * mib, "log.cleaner.dedupe.buffer.size=134217728", "lower or remove log.cleaner.dedupe.buffer.size"},
		{256 * mib, "log.cleaner.dedupe.buffer.size=134217728\nlog.cleaner.enable=false", ""},
		{160 * mib, "", "lowers socket.request.max.bytes to 67108864"},
		{160 * mib, "message.max.bytes=83886080", "lowers socket.request.max.bytes to 84934656"},
		{16 * mib, "", "may run out of memory: raise the limit"},
	} {
		checkWarning(t, fitted(t, c.limit, c.file, ""), c.warning)
	}
}

// TestFit_EveryLimitStarts checks that the store and the node accept the sizes, however small the limit is.
func TestFit_EveryLimitStarts(t *testing.T) {
	for _, limit := range []int{1, 20_000_001, 100 * mib} {
		for _, flags := range []string{"", "--node 1 --cluster 1=127.0.0.1:9191"} {
			s := fitted(t, limit, "", flags+" --listen 127.0.0.1:0 --tier file://"+t.TempDir())
			if flags != "" {
				s.nodeListen = "127.0.0.1:0"
			}
			b, err := s.start(t.Context(), t.TempDir())
			mustSucceed(t, err)
			mustSucceed(t, b.Close(t.Context()))
		}
	}
}

func TestMemoryLimit_Apply(t *testing.T) {
	var log bytes.Buffer
	before := debug.SetMemoryLimit(-1)
	limit := fitted(t, int64(2048*mib), "", "").limit
	limit.log(slog.New(slog.NewTextHandler(&log, nil)))
	undo := limit.apply()
	during := explicitGoLimit("set")
	undo()
	if after := debug.SetMemoryLimit(-1); during != 1536*mib || after != before {
		t.Errorf("Go's limit was %d, then %d, then %d", before, during, after)
	}
	if want := "limit=2147483648 source=cgroup go_limit=1610612736 queued.max.request.bytes=268435456"; !strings.Contains(log.String(), want) {
		t.Errorf("the log is %q, want %q in it", log.String(), want)
	}
}
