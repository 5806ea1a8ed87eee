package points

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/wal"
)

// validText is a point as the package comment describes it.
const validText = `{"version":1,"name":"p","began":5,
"manifest":"{\n  \"version\": 1,\n  \"topics\": [{\"name\": \"a\", \"partitions\": 1}],\n  \"checksum\": \"CHECKSUM\"\n}\n",
"packs":{"5-000000-0000000a":200},
"partitions":[{"topic":"a","index":0,"start":0,"end":2,"epochs":{"pack":"5-000000-0000000a","pos":190,"size":10,"sum":1},
"segments":[{"base":0,"runs":[{"pack":"5-000000-0000000a","size":190,"sum":2,"from":0,"next":2,"last_size":95,"last_sum":3}]}]}]}`

func zipped(t testing.TB, text []byte) []byte {
	var object bytes.Buffer
	w := gzip.NewWriter(&object)
	if _, err := w.Write(text); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return object.Bytes()
}

func sealed() []byte {
	sum := contentOf([]byte("{\n  \"version\": 1,\n  \"topics\": [{\"name\": \"a\", \"partitions\": 1}],\n")).Sum
	return []byte(strings.Replace(validText, "CHECKSUM", fmt.Sprintf("%016x", sum), 1))
}

func TestDecode_RefusesWhatRestoreCannotTrust(t *testing.T) {
	for name, change := range map[string]func(*point){
		"a topic outside the directory": func(p *point) { p.Partitions[0].Topic = "../a" },
		"an absolute topic":             func(p *point) { p.Partitions[0].Topic = "/a" },
		"a negative partition":          func(p *point) { p.Partitions[0].Index = -1 },
		"a partition twice":             func(p *point) { p.Partitions = append(p.Partitions, p.Partitions[0]) },
		"a missing partition":           func(p *point) { p.Partitions = nil },
		"a null partition":              func(p *point) { p.Partitions[0] = nil },
		"a pack of another store":       func(p *point) { p.Packs["../../b/packs/5-000000-0000000a"] = 1 },
		"a huge pack":                   func(p *point) { p.Packs["5-000000-0000000a"] = 1 << 40 },
		"an unknown pack":               func(p *point) { p.Partitions[0].Epochs.Pack = "6-000000-0000000a" },
		"bytes beyond the pack":         func(p *point) { p.Partitions[0].Epochs.Pos = math.MaxInt64 },
		"a negative size":               func(p *point) { p.Partitions[0].Segments[0].Runs[0].Size = -1 },
		"a negative base offset":        func(p *point) { p.Partitions[0].Segments = []savedSegment{{Base: -1}} },
		"a negative snapshot offset":    func(p *point) { p.Partitions[0].SnapshotAt = -1 },
		"a segment twice":               func(p *point) { p.Partitions[0].Segments = []savedSegment{{}, {}} },
		"no segment":                    func(p *point) { p.Partitions[0].Segments = nil },
		"a hole":                        func(p *point) { p.Partitions[0].Segments[0].Runs[0].From = 1 },
		"records beyond the end":        func(p *point) { p.Partitions[0].End = 1 },
		"a changed manifest":            func(p *point) { p.Manifest = strings.Replace(p.Manifest, `"a"`, `"b"`, 1) },
		"the content of another point":  func(p *point) { p.Name = "q" },
	} {
		p, err := decode("p", zipped(t, sealed()))
		if err != nil {
			t.Fatal(err)
		}
		change(p)
		object, err := p.encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err = decode("p", object); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDecode_NewerVersionIsNoDamage(t *testing.T) {
	if _, err := decode("p", zipped(t, []byte(`{"partitions":7,"version":2}`))); !errors.Is(err, wal.ErrNewerFormat) {
		t.Error(err)
	}
}

func TestDecode_EveryCutIsDamage(t *testing.T) {
	object := zipped(t, sealed())
	for size := range len(object) {
		if _, err := decode("p", object[:size]); !errors.Is(err, ErrDamaged) {
			t.Fatalf("%d of %d bytes: %v", size, len(object), err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(sealed())
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := decode("p", zipped(t, text))
		if err != nil {
			return
		}
		for _, part := range p.Partitions {
			if strings.ContainsAny(part.name().String(), `/\`) {
				t.Fatalf("it has the directory %q", part.name())
			}
		}
		describe(Name{}, p)
		drained(p, true)
	})
}
