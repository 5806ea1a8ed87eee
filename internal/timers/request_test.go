package timers

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// recordOf returns a message as a reader gets it, and the size of its batch.
func recordOf(t testing.TB, m Message) (*batch.Record, int) {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(1, m.Key, m.Value, m.Headers...)
	b, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	var records batch.Records
	records.Reset(b)
	records.Next()
	return records.Record(), len(b)
}

func parseAt(t testing.TB, text string) (request, error) {
	r, _ := recordOf(t, Message{Headers: []batch.RecordHeader{{Key: headerAt, Value: []byte(text)}, {Key: headerID, Value: []byte("a")}}})
	return parseRequest(r.Headers)
}

func TestParse_Times(t *testing.T) {
	const base = 1893596640_000 // date -u -d '2030-01-02 15:04' +%s
	for text, want := range map[string]int64{
		"2030-01-02T15:04:05Z":                           base + 5000,
		"2030-01-02t15:04:05z":                           base + 5000,
		"2030-01-02T15:04:05.123Z":                       base + 5123, // JavaScript
		"2030-01-02T15:04:05.123000001Z":                 base + 5124,
		"2030-01-02T16:04:05.1230000+01:00":              base + 5123, // .NET
		"2030-01-02T16:04:05,123000000+01:00":            base + 5123, // date -Ins
		"2030-01-02 15:04:05.123456+00:00":               base + 5124, // Python
		"2030-01-02T09:34:05-0530":                       base + 5000, // strftime
		"2030-01-02 16:04:05+01":                         base + 5000, // PostgreSQL
		"2030-01-02T15:04Z":                              base,        // Java
		"2030-01-02T16:04+01:00[Europe/Paris]":           base,
		"2030-01-02 15:04:05 UTC":                        base + 5000, // Ruby
		"2030-01-02 16:04:05 +0100":                      base + 5000,
		"2030-01-02 16:04:05.5 +0100 CET m=+1800.000001": base + 5500, // Go
		"2030-01-02 19:04:05 +0400 +04":                  base + 5000,
		" \"2030-01-02T15:04:05Z\"\r\n":                  base + 5000,
		"2030-01-02 07:04:05 -0800 UTC":                  base + 5000,
		"2030-01-02 23:04:05 +0800 UTC m=+1800.000001":   base + 5000,
		"2030-01-02 23:04:05 +0800 UTC+8":                base + 5000,
		"2030-01-02 23:04:05 +0800 Beijing Time":         base + 5000,
		"2030-01-02T07:04:05-08:00 GMT":                  base + 5000,
		"2030-01-02 15:04:05 GMT":                        base + 5000,
		"2030-01-02 16:04:05 +01":                        base + 5000,
		"1893596645.123000000":                           base + 5123, // Jackson 2
		"1893596645.123000001":                           base + 5124,
		"1969-07-20T20:17:40Z":                           0,
		"1893596645123":                                  base + 5123,
		"1893596645123.4":                                base + 5124,
		"1.893596645123E12":                              base + 5123,
		"946684800000":                                   946684800000,
		"253402300799999":                                253402300799999,
		"0":                                              0,
	} {
		if r, err := parseAt(t, text); err != nil || r.at != want || r.cancels {
			t.Errorf("%q gives %+v and %v, want the time %d", text, r, err, want)
		}
	}
	for _, text := range []string{"never", "NEVER", " \"Never\"\n"} {
		if r, err := parseAt(t, text); err != nil || !r.cancels {
			t.Errorf("%q gives %+v and %v, want a cancellation", text, r, err)
		}
	}
}

func TestParse_Refusals(t *testing.T) {
	for want, texts := range map[error][]string{
		errNoZone: {"2030-01-02T15:04:05", "2030-01-02 15:04:05.123456", "2030-01-02T15:04", "2030-01-02", "2030-01-02 15:04:05 CST",
			"2030-01-02 03:04 PM", "2030-01-02 15:04:05 GMT+1", "2030-01-02 15:04:05 UTC -0800", "203001021504", "20300102150405"},
		errSeconds:    {"1893596645", "1893596645.123", "30000", "1800.000000000", "315360000.000000000", "-189359664.123000000", "-1", "+60", "20300102"},
		errAfterYears: {"1893596645123456", "1893596645123456789", "9223372036854775807"},
		errNotTime: {"", "now", "30m", "NaN", "Inf", "1e999", "1,893,596,645,123", "02/01/2030 15:04", "2030-02-30T15:04:05Z", "2030-01-02T25:04:05Z",
			"2030-1-2T15:04:05Z", "Wed, 02 Jan 2030 15:04:05 GMT", "\x00\x00\x01\xb8\xe3\x1b\x2a\x00"},
	} {
		for _, text := range texts {
			if r, err := parseAt(t, text); !errors.Is(err, want) {
				t.Errorf("%q gives %+v and the error %v, want one that %v", text, r, err, want)
			}
		}
	}
}

// FuzzValue checks that no bytes cause a panic, and that each timer can be stored, read again and measured.
func FuzzValue(f *testing.F) {
	f.Add([]byte("2030-01-02 15:04+01"), []byte{})
	f.Add([]byte("9999-12-31T23:59:59.9999-23:59"), make([]byte, 64))
	f.Add([]byte("1e12"), append([]byte{version}, make([]byte, 8191)...))
	f.Fuzz(func(t *testing.T, text, value []byte) {
		var got Message
		if _, _, ok := decodeHead(value); ok {
			decodeRecord(&got, value)
		}
		r, size := recordOf(t, Message{Value: value, Headers: []batch.RecordHeader{{Key: headerAt, Value: text}}})
		request, err := parseRequest(r.Headers)
		if err != nil {
			return
		}
		stored := appendValue(nil, request.at, 7, r)
		at, serial, ok := decodeHead(stored)
		if !ok || at != request.at || serial != 7 {
			t.Fatalf("the time %d and the serial 7 come back as %d and %d", request.at, at, serial)
		}
		if _, ok := decodeRecord(&got, stored); !ok || string(got.Value) != string(value) || sizeOfMessage(&got) != size || sizeOfRecord(r) != size {
			t.Fatalf("a batch of %d bytes comes back as %q, with the sizes %d and %d", size, got, sizeOfMessage(&got), sizeOfRecord(r))
		}
	})
}
