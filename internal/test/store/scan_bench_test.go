package store

import (
	"context"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
)

// BenchmarkReader_Cached reads 64 MiB of batches of one record from the page cache, and looks at
// every value.
func BenchmarkReader_Cached(b *testing.B) {
	table := crc32.MakeTable(crc32.Castagnoli)
	look := func(r *oncelog.Record) error {
		crc32.Checksum(r.Value, table)
		return nil
	}
	for _, size := range []int{1 << 10, 16 << 10} {
		r := cachedReader(b, size)
		run := func(how string, read func() error) {
			b.Run(fmt.Sprintf("size=%d/by=%s", size, how), func(b *testing.B) {
				b.SetBytes(cachedBytes)
				b.ReportAllocs()
				for b.Loop() {
					if err := r.Seek(partition(0), 0); err != nil {
						b.Fatal(err)
					}
					if err := read(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		run("Scan", func() error { return r.Scan(b.Context(), look) })
		run("Records", func() error {
			for record, err := range r.Records(b.Context()) {
				if err != nil {
					return err
				}
				_ = look(record)
			}
			return nil
		})
	}
}

const cachedBytes = 64 << 20

func cachedReader(b *testing.B, size int) *oncelog.Reader {
	s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { s.Close(context.Background()) })
	if err := s.CreateTopic(b.Context(), "t", oncelog.TopicConfig{}); err != nil {
		b.Fatal(err)
	}
	for range cachedBytes / size {
		mustAppend(b, s, partition(0), strings.Repeat("x", size))
	}
	if err := s.Sync(b.Context()); err != nil {
		b.Fatal(err)
	}
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t"})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(r.Close)
	return r
}
