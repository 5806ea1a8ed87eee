package bench

import (
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	cases "github.com/oncelog/oncelog/internal/test/sample"
)

// Whatever the call, a round counts the batches and bytes that the store got.
func TestLoad_CountsWhatEachCallAppends(t *testing.T) {
	cases.Slow(t)
	for _, call := range []Call{CallOne, CallAll, CallDraft} {
		for _, timed := range []bool{false, true} {
			c, err := Config{Workload: Append, Level: "os", Call: call, Timed: timed, RecordsPerBatch: 2, Partitions: 2, Bytes: 600 << 10, FS: oncelog.NewMemFS()}.Normalize()
			e := newEngine(&c, "calls")
			if err == nil {
				err = e.open(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			s, err := newLoad(&c, c.stage(), e).run(t.Context(), time.Minute)
			if m := e.store.Metrics(); err != nil || s.bytes < c.Bytes || s.ops != m.Appends || s.bytes != m.AppendedBytes {
				t.Errorf("call %q: counted %d batches of %d bytes, the store %d of %d: %v", call, s.ops, s.bytes, m.Appends, m.AppendedBytes, err)
			}
			if err := e.close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestLoad_Compression checks with the store's own counts that a round counts the bytes both before and
// after compression. The store refuses a wrong checksum or sequence, and does not count a duplicate.
func TestLoad_Compression(t *testing.T) {
	cases.Slow(t)
	for _, c := range []Config{
		{Codec: "lz4"}, {Codec: "snappy", Producer: Plain}, {Codec: "gzip", Call: CallAll}, {Codec: "zstd", Call: CallDraft},
	} {
		c.Workload, c.Level, c.FS = Append, "os", oncelog.NewMemFS()
		c.RecordsPerBatch, c.Writers, c.Bytes = 16, 2, 600<<10
		c, err := c.Normalize()
		if err != nil {
			t.Fatal(err)
		}
		e := newEngine(&c, "compression")
		l := newLoad(&c, c.stage(), e)
		if err := errors.Join(l.compress(), e.open(t.Context())); err != nil {
			t.Fatal(err)
		}
		s, err := l.run(t.Context(), time.Minute)
		if m := e.store.Metrics(); err != nil || s.ops != m.Appends || s.compressed != m.AppendedBytes {
			t.Errorf("%s: counted %d batches of %d bytes, the store %d of %d: %v", c.Codec, s.ops, s.compressed, m.Appends, m.AppendedBytes, err)
		}
		overhead := s.bytes/s.ops - 16<<10
		if share := float64(s.compressed) / float64(s.bytes); overhead < 0 || overhead > 256 || share < 0.15 || share > 0.4 {
			t.Errorf("%s: %d batches have %d bytes before compression, and %d after", c.Codec, s.ops, s.bytes, s.compressed)
		}
		if err := e.close(); err != nil {
			t.Fatal(err)
		}
	}
}
