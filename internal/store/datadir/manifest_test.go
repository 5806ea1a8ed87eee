package datadir

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

func sampleManifest() *Manifest {
	m := &Manifest{}
	m = m.With(Topic{Name: "orders", ID: checkpoint.TopicID{1, 2, 3}, Partitions: 3, Config: &TopicConfig{
		Durability: log.DurabilityOS, Cleanup: storage.CleanupDelete | storage.CleanupCompact, RetentionAge: 36 * time.Hour, RetentionBytes: 1 << 40,
		SegmentBytes: 1 << 20, SegmentAge: time.Minute + time.Microsecond, BatchBytesMax: 4096, Timestamps: batch.LogAppendTime,
		TimestampBeforeMax: time.Hour, TimestampAfterMax: time.Second, IndexIntervalBytes: 100,
	}, Compacted: true})
	m = m.With(Topic{Name: "__consumer_offsets", ID: checkpoint.TopicID{9}, Partitions: 50, Foreign: true})
	m = m.With(Topic{Name: "ancient", Partitions: 1, Foreign: true, Lost: true, Config: &TopicConfig{}})
	m = m.With(Topic{Name: "gone", ID: checkpoint.TopicID{7}, Partitions: 2})
	return m.Without("gone")
}

const sampleFile = `{
  "version": 1,
  "topics": [
    {
      "name": "__consumer_offsets",
      "id": "CQAAAAAAAAAAAAAAAAAAAA",
      "partitions": 50,
      "foreign": true
    },
    {
      "name": "ancient",
      "partitions": 1,
      "foreign": true,
      "lost": true,
      "config": {}
    },
    {
      "name": "orders",
      "id": "AQIDAAAAAAAAAAAAAAAAAA",
      "partitions": 3,
      "compacted": true,
      "config": {
        "durability": "os",
        "cleanup": "compact,delete",
        "retention_age": "36h0m0s",
        "retention_bytes": 1099511627776,
        "segment_bytes": 1048576,
        "segment_age": "1m0.000001s",
        "batch_bytes_max": 4096,
        "log_append_time": true,
        "timestamp_before_max": "1h0m0s",
        "timestamp_after_max": "1s",
        "index_interval_bytes": 100
      }
    }
  ],
  "deletions": [
    {
      "name": "gone",
      "id": "BwAAAAAAAAAAAAAAAAAAAA",
      "partitions": 2
    }
  ],
  "checksum": "`

func TestManifest_File(t *testing.T) {
	want := sampleManifest()
	b, err := want.Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(b), sampleFile) || len(b) != len(sampleFile)+16+len(checksumTail) {
		t.Errorf("got %s", b)
	}
	got, err := DecodeManifest(b)
	if err != nil {
		t.Fatal(err)
	}
	if !EqualTopics(got, want) || len(got.Deletions) != 1 || got.Deletions[0] != want.Deletions[0] {
		t.Errorf("got %+v, want %+v", got, want)
	}
	empty, err := (&Manifest{}).Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := DecodeManifest(empty); err != nil || len(m.Topics)+len(m.Deletions) > 0 {
		t.Errorf("of nothing: %+v, %v", m, err)
	}
}

// Every changed bit is noticed, and every missing or additional byte.
func TestManifest_Damage(t *testing.T) {
	b, err := sampleManifest().Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, pos int, b []byte) {
		t.Helper()
		m, err := DecodeManifest(b)
		if damage, ok := errors.AsType[*storage.ManifestError](err); !ok || !errors.Is(damage, storage.ErrManifest) || m != nil {
			t.Errorf("%s at byte %d: got %v, want a *ManifestError", what, pos, err)
		}
	}
	for pos := range b {
		for bit := range 8 {
			c := bytes.Clone(b)
			c[pos] ^= 1 << bit
			check("bit flipped", pos, c)
		}
		check("cut", pos, b[:pos])
		check("byte inserted", pos, append(append(bytes.Clone(b[:pos]), ' '), b[pos:]...))
	}
	check("byte appended", len(b), append(bytes.Clone(b), '\n'))
}

// signed adds the right checksum to a body, which ends before that line.
func signed(body string) []byte {
	return []byte(body + checksumHead + checksum([]byte(body)) + checksumTail)
}

func TestManifest_InvalidContent(t *testing.T) {
	for _, c := range []struct{ name, body, want string }{
		{"newer", "{\n  \"version\": 4,\n  \"shape\": [\"unknown\"],\n", "version 4"},
		{"no version", "{\n  \"topics\": [],\n", "version 0"},
		{"no JSON", "hello\n", "invalid character"},
		{"unknown field", "{\n  \"version\": 1,\n  \"topic\": [],\n", "unknown field"},
		{"bad name", `{"version": 1, "topics": [{"name": "a/b", "partitions": 1}],`, "invalid name"},
		{"twice", `{"version": 1, "topics": [{"name": "a", "partitions": 1}, {"name": "a", "partitions": 1}],`, "twice"},
		{"negative", `{"version": 1, "topics": [{"name": "a", "partitions": -1}],`, "partitions"},
		{"bad id", `{"version": 1, "topics": [{"name": "a", "id": "x", "partitions": 1}],`, "not a topic id"},
		{"bad durability", `{"version": 1, "topics": [{"name": "a", "partitions": 1, "config": {"durability": "none"}}],`, "durability"},
		{"bad cleanup", `{"version": 1, "topics": [{"name": "a", "partitions": 1, "config": {"cleanup": "shred"}}],`, "cleanup"},
		{"bad duration", `{"version": 1, "topics": [{"name": "a", "partitions": 1, "config": {"segment_age": "1x"}}],`, "duration"},
		{"bad config", `{"version": 1, "topics": [{"name": "a", "partitions": 1, "config": {"segment_bytes": -1}}],`, "SegmentBytes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := DecodeManifest(signed(c.body))
			want := storage.ErrManifest
			if c.name == "newer" {
				want = wal.ErrNewerFormat
			}
			if !errors.Is(err, want) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %v with %q", err, want, c.want)
			}
		})
	}
}

func FuzzDecodeManifest(f *testing.F) {
	b, err := sampleManifest().Encode(nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b[:len(b)-len(checksumHead)-16-len(checksumTail)])
	f.Add([]byte("{\n  \"version\": 1,\n  \"topics\": [],\n"))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := DecodeManifest(signed(string(body))) // with a valid checksum
		if err != nil {
			if _, ok := errors.AsType[*storage.ManifestError](err); !ok && !errors.Is(err, wal.ErrNewerFormat) {
				t.Fatalf("untyped: %v", err)
			}
			return
		}
		again, err := m.Encode(nil)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := DecodeManifest(again); err != nil || !EqualTopics(m, n) {
			t.Fatalf("%+v became %+v, %v", m, n, err)
		}
	})
}

// MadeHere returns what was created here according to the manifest, and nothing else.
func TestMadeHere(t *testing.T) {
	mem := vfs.NewMem()
	if d := Read(mem, ".", ""); len(d.Flaws)+len(d.Manifest.MadeHere()) != 0 {
		t.Errorf("without a manifest: %+v", d)
	}
	m := &Manifest{Topics: []Topic{{Name: "a", Partitions: 2}, {Name: "b", Partitions: 3, Foreign: true}}, Deletions: []Deletion{{Name: "c", Partitions: 1}}}
	b, err := m.Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteTemp(mem, ManifestFile, b); err != nil {
		t.Fatal(err)
	}
	want := []topic.Partition{{Topic: "a", Index: 0}, {Topic: "a", Index: 1}}
	if made := Read(mem, ".", "").Manifest.MadeHere(); !slices.Equal(made, want) {
		t.Errorf("got %v, want %v", made, want)
	}
	if err := vfs.WriteTemp(mem, ManifestFile, b[1:]); err != nil {
		t.Fatal(err)
	}
	if err := Read(mem, ".", "").Flaws.Of(ManifestFile); !errors.Is(err, storage.ErrManifest) {
		t.Errorf("got %v, want ErrManifest", err)
	}
}
