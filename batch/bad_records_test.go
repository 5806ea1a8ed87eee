package batch

import (
	"errors"
	"testing"
)

// TestValidate_SeveralBadRecords: the error lists the index of each, as Kafka's
// RecordErrors do.
func TestValidate_SeveralBadRecords(t *testing.T) {
	build := func(o BuilderOptions, n int, at func(i int) (int64, []byte)) Batch {
		var w Builder
		w.Reset(nil, o)
		for i := range n {
			timestamp, key := at(i)
			w.Add(timestamp, key, nil)
		}
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	key := []byte("k")
	rules := Rules{KeysRequired: true, Now: 1_000_000, BeforeMax: 1000}
	compressed := Plain
	compressed.Codec = CodecLZ4
	for _, c := range []struct {
		name    string
		batch   Batch
		indexes []int
		count   int
		err     error
	}{
		{"none", build(Plain, 10, func(int) (int64, []byte) { return 1_000_000, key }), nil, 0, nil},
		{"one", build(Plain, 2, func(i int) (int64, []byte) { return 1_000_000, [][]byte{key, nil}[i] }), []int{1}, 1, ErrInvalidRecord},
		{"keys", build(Plain, 10, func(i int) (int64, []byte) {
			if i%5 == 0 {
				return 1_000_000, nil
			}
			return 1_000_000, key
		}), []int{0, 5}, 2, ErrInvalidRecord},
		{"keys, compressed", build(compressed, 3, func(int) (int64, []byte) { return 1_000_000, nil }), []int{0, 1, 2}, 3, ErrInvalidRecord},
		{"keys and timestamps", build(Plain, 4, func(i int) (int64, []byte) {
			if i == 0 {
				return 1_000_000, nil
			}
			return int64(1_000_000 - 900*i), key
		}), []int{0, 2, 3}, 3, ErrInvalidTimestamp},
		{"key and timestamp of the same records", build(Plain, 2, func(int) (int64, []byte) { return 1, nil }), []int{0, 1}, 2, ErrInvalidRecord},
		{"very many", build(Plain, 3*RecordErrorsMax, func(int) (int64, []byte) { return 1_000_000, nil }), nil, 3 * RecordErrorsMax, ErrInvalidRecord},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := rules.Validate(c.batch)
			if !errors.Is(err, c.err) {
				t.Fatalf("got %v, want %v", err, c.err)
			}
			bad := BadRecords(err)
			if many, ok := errors.AsType[*RecordsError](err); ok && many.Count != c.count || !ok && len(bad) != c.count || len(bad) > RecordErrorsMax {
				t.Errorf("%d named, %v; want %d", len(bad), err, c.count)
			}
			for i, index := range c.indexes {
				if i >= len(bad) || bad[i].Index != index {
					t.Fatalf("named %v, want %v", bad, c.indexes)
				}
			}
		})
	}
}
