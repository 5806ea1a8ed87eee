package statetopic

import (
	"testing"
	"unicode/utf16"
)

// TestPartitionOf compares with hashes from Java and partitions from Kafka.
func TestPartitionOf(t *testing.T) {
	for _, c := range []struct {
		id   string
		hash int32
		want int
	}{
		{"", 0, 0},
		{"a", 97, 47},
		{"my-txn", -1061187895, 45},
		{"transactional-id", 510590431, 31},
		{"my-group", -1906497762, 12},
		{"grüße", 98768023, 23},
		{"日本語", 25921943, 43},
		{"𝄞clef", 463595828, 28},
		{"polygenelubricants", -2147483648, 0},
	} {
		if got := PartitionOf(c.id, 50); javaHash(c.id) != c.hash || got != c.want {
			t.Errorf("%q has hash %d and partition %d, want %d and %d", c.id, javaHash(c.id), got, c.hash, c.want)
		}
	}
}

// TestJavaHash_MixedCharacters compares with Java's definition, for another character at each position of an ASCII id.
func TestJavaHash_MixedCharacters(t *testing.T) {
	const ascii = "orders-\x7f\x00-worker-17"
	for _, other := range []string{"", "ü", "語", "𝄞", "\x80"} {
		for i := range len(ascii) + 1 {
			id := ascii[:i] + other + ascii[i:]
			want := int32(0)
			for _, unit := range utf16.Encode([]rune(id)) {
				want = 31*want + int32(unit)
			}
			if got := javaHash(id); got != want {
				t.Errorf("%q has hash %d, want %d", id, got, want)
			}
		}
	}
}
