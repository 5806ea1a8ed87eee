//go:build !few

package raftstore

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftwal "github.com/hashicorp/raft-wal"

	"github.com/oncelog/oncelog/log"
)

// The appends and reads have the sizes that raft-wal's benchmarks use. Both stores keep their default settings.

// logStore is one of the two stores.
type logStore interface {
	raft.LogStore
	io.Closer
}

var subjects = []struct {
	name string
	open func(dir string) (logStore, error)
}{
	{"oncelog", func(dir string) (logStore, error) { return Open(dir, log.Options{}) }},
	{"raft-wal", func(dir string) (logStore, error) {
		return raftwal.Open(dir, raftwal.WithLogger(hclog.NewNullLogger()))
	}},
}

// filled is a store that a benchmark appends to.
type filled struct {
	logStore
	b       *testing.B
	last    uint64
	entries []*raft.Log
}

// eachStore runs a benchmark on a new store of each kind.
func eachStore(b *testing.B, name string, run func(*testing.B, *filled)) {
	for _, s := range subjects {
		b.Run(name+"/store="+s.name, func(b *testing.B) {
			store, err := s.open(b.TempDir())
			succeed(b, err)
			b.ReportAllocs()
			run(b, &filled{logStore: store, b: b})
			succeed(b, store.Close())
		})
	}
}

// prepare makes each later append store n entries of a size.
func (f *filled) prepare(n, size int) {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	f.entries = nil
	for range n {
		f.entries = append(f.entries, &raft.Log{Term: 1, Data: data})
	}
}

func (f *filled) append() {
	now := time.Now()
	for _, e := range f.entries {
		f.last++
		e.Index, e.AppendedAt = f.last, now
	}
	succeed(f.b, f.StoreLogs(f.entries))
}

// fill stores a multiple of 1000 entries of a size.
func (f *filled) fill(n, size int) {
	f.prepare(1000, size)
	for range n / 1000 {
		f.append()
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{10, 1 << 10, 100 << 10, 1 << 20} {
		for _, n := range []int{1, 10} {
			eachStore(b, fmt.Sprintf("bytes=%d/entries=%d", size, n), func(b *testing.B, f *filled) {
				f.prepare(n, size)
				f.append()
				b.SetBytes(int64(n * size))
				for b.Loop() {
					f.append()
				}
			})
		}
	}
}

func BenchmarkGetLog(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		eachStore(b, fmt.Sprint("entries=", n), func(b *testing.B, f *filled) {
			f.fill(n, 128)
			var entry raft.Log
			for i := uint64(0); b.Loop(); i++ {
				if err := f.GetLog(1+i%f.last, &entry); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// cutEntries are the sizes of the logs that are cut, in entries of 1000 bytes.
var cutEntries = []int{5000, 50_000, 500_000}

// BenchmarkDeleteLast cuts one entry from the end. It appends one in between, which is not measured.
func BenchmarkDeleteLast(b *testing.B) {
	for _, n := range cutEntries {
		eachStore(b, fmt.Sprint("MB=", n/1000), func(b *testing.B, f *filled) {
			f.fill(n, 1000)
			f.prepare(1, 1000)
			for b.Loop() {
				succeed(b, f.DeleteRange(f.last, f.last))
				b.StopTimer()
				f.last--
				f.append()
				b.StartTimer()
			}
		})
	}
}

// BenchmarkDeleteFirst deletes one entry from the start. It appends one in between, which is not measured.
func BenchmarkDeleteFirst(b *testing.B) {
	for _, n := range cutEntries {
		eachStore(b, fmt.Sprint("MB=", n/1000), func(b *testing.B, f *filled) {
			f.fill(n, 1000)
			f.prepare(1, 1000)
			for first := uint64(1); b.Loop(); first++ {
				succeed(b, f.DeleteRange(first, first))
				b.StopTimer()
				f.append()
				b.StartTimer()
			}
		})
	}
}
