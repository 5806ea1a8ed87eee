package batch

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"
)

// decodeNumber returns the number at the start of b and the position after it, or -1 if the number is refused.
func decodeNumber(b []byte, decode func([]byte, uint) (uint64, uint)) (v int64, next int) {
	u, pos := number(b, 0, decode)
	if pos > uint(len(b)) {
		return signed(u), -1
	}
	return signed(u), int(pos)
}

func TestVarint(t *testing.T) {
	for text, want := range map[string]int32{
		"00": 0, "01": -1, "02": 1, "03": -2, "7e": 63, "8001": 64, "7f": -64, "8101": -65,
		"feffffff0f": math.MaxInt32, "ffffffff0f": math.MinInt32,
		"8000":       0,             // longer than necessary
		"feffffff7f": math.MaxInt32, // bits that do not fit are dropped
	} {
		b := unhex(t, text)
		if v, next := decodeNumber(b, varint); v != int64(want) || next != len(b) {
			t.Errorf("%s: %d, next %d; want %d, %d", text, v, next, want, len(b))
		}
		if got := appendVarlong(nil, int64(want)); len(got) != numberSize(zigzag(int64(want))) {
			t.Errorf("%d: %x, but size %d", want, got, numberSize(zigzag(int64(want))))
		}
	}
	for _, text := range []string{"", "80", "ffffffff", "ffffffffff", "ffffffffff00"} {
		if v, next := decodeNumber(unhex(t, text), varint); next != -1 {
			t.Errorf("%q: %d, next %d; want a refusal", text, v, next)
		}
	}
	for _, text := range []string{"", "80", "ffffffffffffffffff", "ffffffffffffffffffff", "ffffffffffffffffffff00"} {
		if v, next := decodeNumber(unhex(t, text), varlong); next != -1 {
			t.Errorf("%q: %d, next %d; want a refusal", text, v, next)
		}
	}
}

// TestVarlongStandard compares with encoding/binary, which has the same encoding.
func TestVarlongStandard(t *testing.T) {
	values := []int64{0, -1, 1, math.MaxInt64, math.MinInt64, math.MaxInt32, math.MinInt32}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10000 {
		values = append(values, int64(random.Uint64())>>random.IntN(64))
	}
	for _, v := range values {
		want := binary.AppendVarint(nil, v)
		if got := appendVarlong(nil, v); string(got) != string(want) || numberSize(zigzag(v)) != len(want) {
			t.Fatalf("%d: %x of size %d, want %x", v, got, numberSize(zigzag(v)), want)
		}
		if got, next := decodeNumber(want, varlong); got != v || next != len(want) {
			t.Fatalf("%x: %d, next %d; want %d", want, got, next, v)
		}
		if v == int64(int32(v)) {
			if got, next := decodeNumber(want, varint); got != v || next != len(want) {
				t.Fatalf("%x: %d, next %d; want %d", want, got, next, v)
			}
		}
	}
}
