package statetopic

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// newLog returns a log in memory with a batch for each list of keys.
func newLog(t *testing.T, batches ...[]string) *log.Log {
	t.Helper()
	mem := vfs.NewMem()
	if err := mem.Mkdir("d", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := owner.Inside(&log.Options{FS: mem, Dir: "d", Partition: topic.Partition{Topic: topic.ConsumerOffsets}}).Load()
	if err == nil {
		_, err = owner.Inside(l).Recover(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Abandon() })
	w := NewWriter()
	defer w.Release()
	for _, keys := range batches {
		w.Reset(batch.Plain)
		for _, k := range keys {
			w.Add(1_700_000_000_000, []byte(k), nil)
		}
		b, err := w.Finish()
		if err == nil {
			_, err = l.Append(t.Context(), b, log.AppendOptions{Origin: log.OriginCoordinator})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func TestReader_Offsets(t *testing.T) {
	l := newLog(t, []string{"a", "b"}, []string{"c", "d"}, []string{"e"})
	for from, want := range []string{"abcde", "bcde", "cde", "de", "e", ""} {
		var r Reader
		var got []byte
		if err := r.ReadAll(t.Context(), l, int64(from), func(_ batch.Batch, r *batch.Record) error {
			got = append(got, r.Key...)
			return nil
		}); err != nil || string(got) != want {
			t.Errorf("from %d: got %q, %v, want %q", from, got, err, want)
		}
	}
}

// TestReader_Error: the error names the record, and reading continues at its batch.
func TestReader_Error(t *testing.T) {
	l := newLog(t, []string{"a"}, []string{"b", "c"}, []string{"d"})
	cause := errors.New("cause")
	var r Reader
	next, err := r.Read(l, 0, log.ReadOptions{}, func(_ batch.Batch, r *batch.Record) error {
		if string(r.Key) == "c" {
			return cause
		}
		return nil
	})
	if bad, ok := errors.AsType[*RecordError](err); !ok || bad.Offset != 2 || !errors.Is(err, cause) || next != 1 {
		t.Errorf("got %d, %v, want 1 and an error at offset 2", next, err)
	}
}

func TestReader_Canceled(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var r Reader
	if err := r.ReadAll(ended, newLog(t, []string{"a"}), 0, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

// TestKeyID has keys that Kafka 4.1.2 writes: of an offset, a
// member of a consumer group, and of a transactional id.
func TestKeyID(t *testing.T) {
	for key, want := range map[string]string{
		"\x00\x01\x00\x01g\x00\x01t\x00\x00\x00\x00": "g",
		"\x00\x05\x00\x01g\x00\x01m":                 "g",
		"\x00\x00\x00\x03txn":                        "txn",
	} {
		if got, ok := KeyID([]byte(key)); !ok || got != want {
			t.Errorf("%x: got %q, %v, want %q", key, got, ok, want)
		}
	}
	for _, key := range []string{"", "\x00", "\x00\x01\x00", "\x00\x01\x00\x02g", "\x00\x01\xff\xffg"} {
		if got, ok := KeyID([]byte(key)); ok {
			t.Errorf("%x: got %q, want none", key, got)
		}
	}
}

func TestTopic(t *testing.T) {
	for _, c := range []struct {
		name     string
		topic    Topic
		found    bool  // the partition of "my-group" is known: it is 12 of 50
		absent   int32 // partition that Complete names; -1: none in particular; -2: no error
		notExist bool
	}{
		{"whole", Topic{Exists: true, Total: 2, Here: []int32{0, 1}}, true, -2, false},
		{"a part", Topic{Exists: true, Node: true, Total: 50, Here: []int32{0, 1, 3}}, true, 2, false},
		{"a part of unknown size", Topic{Exists: true, Node: true, Here: []int32{0}}, false, -1, false},
		{"no partition in a Kafka node", Topic{Node: true}, false, -1, false},
		{"never created", Topic{}, false, -2, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			tp, err := c.topic.PartitionOf("my-group")
			if (err == nil) != c.found || c.found && c.topic.Total == 50 && tp.Index != 12 || errors.Is(err, topic.ErrUnknownPartition) != c.notExist {
				t.Errorf("got %v, %v", tp, err)
			}
			if bad, ok := errors.AsType[*topic.StateError](err); ok && bad.ID != "my-group" {
				t.Errorf("the error does not name the group: %v", err)
			}
			absent := int32(-2)
			if bad, ok := errors.AsType[*topic.StateError](c.topic.Complete()); ok {
				absent = bad.Partition
			}
			if absent != c.absent {
				t.Errorf("Complete: got %d, want %d", absent, c.absent)
			}
		})
	}
}

// TestTrimPoint: a trimming leaves the newest records, and is due when there are twice as
// many, or eight for each current one.
func TestTrimPoint(t *testing.T) {
	got := []int64{}
	for _, end := range []int64{200, 201, 800, 801} {
		if until := pointByRecords(0, end, int(end/801*100), 100); until > 0 {
			got = append(got, until)
		}
	}
	if want := []int64{101, 700, 401}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
