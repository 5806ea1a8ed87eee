//go:build interop

package interop

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// compactedPrefix begins the names of the topics whose offsets may have gaps.
const compactedPrefix = "compacted"

// dumped is the output of DumpLogSegments for one file in one of its modes.
type dumped struct {
	Dir        string   `json:"dir"`
	File       string   `json:"file"`
	Mode       string   `json:"mode"`
	Batches    int      `json:"batches"`
	Records    int      `json:"records"`
	Entries    int      `json:"entries"`
	Complaints []string `json:"complaints"`
}

// The tool reports gaps between offsets with a line for the file and one for each gap.
// Kafka 4.4 also reports a gap before the first record of every segment except the first.
var (
	gapsPattern     = regexp.MustCompile(`^Non-consecutive offsets in `)
	gapPattern      = regexp.MustCompile(`^  -?\d+ is followed by \d+$`)
	firstGapPattern = regexp.MustCompile(`^  -1 is followed by \d+$`)
)

// The tool looks for the timestamp of an index entry in the records of its batch. So it reports an
// entry for a batch that a cleaner emptied. Kafka's cleaner writes such entries.
var (
	mismatchesPattern = regexp.MustCompile(`^Found timestamp mismatch in `)
	emptiedPattern    = regexp.MustCompile(`^  Index timestamp: \d+, log timestamp: -1$`)
)

// real removes the reports about gaps and empty batches that are allowed or do not exist.
func (d *dumped) real() []string {
	isGap := firstGapPattern.MatchString
	if strings.HasPrefix(d.Dir, compactedPrefix) {
		isGap = gapPattern.MatchString
	}
	all := slices.DeleteFunc(slices.Clone(d.Complaints), isGap)
	if !slices.ContainsFunc(all, gapPattern.MatchString) {
		all = slices.DeleteFunc(all, gapsPattern.MatchString)
	}
	if strings.HasPrefix(d.Dir, compactedPrefix) && slices.ContainsFunc(all, emptiedPattern.MatchString) {
		all = slices.DeleteFunc(slices.DeleteFunc(all, emptiedPattern.MatchString), mismatchesPattern.MatchString)
	}
	return all
}

// dump runs DumpLogSegments on every file of a log directory. It returns the complaints,
// without those about allowed gaps, and counts.
func (k *kafka) dump(t *testing.T, data string) (complaints []string, c *tally) {
	t.Helper()
	c = new(tally)
	for _, d := range decodeLines[dumped](t, k.script(t, "kafka.sh", "Dump", data)) {
		where := d.Dir + "/" + d.File + " " + d.Mode
		for _, s := range d.real() {
			complaints = append(complaints, where+": "+s)
		}
		kind := filepath.Ext(d.File)
		c.add("DumpLogSegments: "+kind+" files "+d.Mode, 1)
		switch {
		case kind == ".log":
			c.add("DumpLogSegments: batches "+d.Mode, d.Batches)
			c.add("DumpLogSegments: records "+d.Mode, d.Records)
		case d.Mode == "":
			c.add("DumpLogSegments: "+kind+" entries", d.Entries)
		}
	}
	return complaints, c
}

// wantSound fails the test if DumpLogSegments complains about any file.
func (k *kafka) wantSound(t *testing.T, data string) *tally {
	t.Helper()
	complaints, c := k.dump(t, data)
	var d differences
	for _, s := range complaints {
		d.addf("%s", s)
	}
	d.check(t, "DumpLogSegments complains")
	return c
}

// damage is a way to damage a file, and the complaint of DumpLogSegments about it.
type damage struct {
	name string
	dir  string
	ext  string
	edit func(b []byte) []byte
	want string // part of a complaint
}

func add32(pos int, n uint32) func(b []byte) []byte {
	return func(b []byte) []byte {
		binary.BigEndian.PutUint32(b[pos:], binary.BigEndian.Uint32(b[pos:])+n)
		return b
	}
}

// firstRecord changes a byte of the first record and makes the checksum right.
func firstRecord(change func(records []byte)) func(b []byte) []byte {
	return func(b []byte) []byte {
		first, err := batch.Parse(b)
		if err != nil {
			panic(err)
		}
		change(first[batch.HeaderSize:])
		binary.BigEndian.PutUint32(first[17:], batch.CRC(first))
		return b
	}
}

// keyVersion sets an unknown version in the key of a state topic's first record. The
// length field of the record takes one or two bytes.
func keyVersion(records []byte) {
	pos := 1
	if records[0]&0x80 != 0 {
		pos = 2
	}
	records[pos+4] = 0x7f // after attributes, the two deltas and the length of the key
}

var damages = []damage{
	{"record", "orders-0", ".log", func(b []byte) []byte { b[80] ^= 4; return b }, "isvalid: false"},
	{"checksum", "orders-0", ".log", func(b []byte) []byte { b[17] ^= 1; return b }, "isvalid: false"},
	{"base offset", "orders-0", ".log", func(b []byte) []byte { b[7] += 3; return b }, "Non-consecutive offsets"},
	{"torn tail", "orders-0", ".log", func(b []byte) []byte { return b[:len(b)-5] }, "invalid bytes at the end"},
	{"index offset", "orders-0", ".index", add32(8, 1), "Mismatches in"},
	{"index position", "orders-0", ".index", add32(12, 1), ""},
	{"index length", "orders-0", ".index", func(b []byte) []byte { return b[:len(b)-3] }, "Index file"},
	{"time index timestamp", "orders-0", ".timeindex", add32(4, 1), "Found timestamp mismatch"},
	{"time index offset", "codec-1", ".timeindex", add32(8, 0xffffffff), "indexed offsets are not found in"},
	{"time index order", "orders-0", ".timeindex", func(b []byte) []byte { return append(b, b[12:24]...) }, "Found out of order timestamp"},
	{"aborted transaction version", "orders-0", ".txnindex", func(b []byte) []byte { b[0] = 1; return b }, "version"},
	{"snapshot", "orders-0", ".snapshot", func(b []byte) []byte { b[20] ^= 1; return b }, "corrupt"},
	{"transaction log key", "__transaction_state-0", ".log", firstRecord(keyVersion), "Unknown record type"},
	{"offsets key", "__consumer_offsets-0", ".log", firstRecord(keyVersion), "Unknown record type"},
}

// testDump checks that DumpLogSegments detects damage. Each kind of damage to a copy of a
// broker's partitions must be reported for the damaged file, and undamaged files must
// have no complaints. The tool does not check the order of entries in an offset index.
func testDump(t *testing.T, k *kafka, data string) *tally {
	c := k.wantSound(t, data)
	c.add("kinds of damage that DumpLogSegments is shown to report", 0)
	for _, d := range damages {
		t.Run(strings.ReplaceAll(d.name, " ", "-"), func(t *testing.T) {
			root := t.TempDir()
			copyDir(t, filepath.Join(data, d.dir), filepath.Join(root, d.dir))
			name := firstFile(t, filepath.Join(root, d.dir), d.ext)
			writeFile(t, name, d.edit(readFile(t, name)))
			complaints, _ := k.dump(t, root)
			file := d.dir + "/" + filepath.Base(name)
			if !slices.ContainsFunc(complaints, func(s string) bool { return strings.HasPrefix(s, file) && strings.Contains(s, d.want) }) {
				t.Fatalf("damaged %s, no complaint about it with %q among %q", file, d.want, complaints)
			}
			t.Logf("%s: %s", file, complaints[0])
			c.add("kinds of damage that DumpLogSegments is shown to report", 1)
		})
	}
	return c
}

// firstFile returns the first non-empty file of a kind.
func firstFile(t *testing.T, dir, ext string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"+ext))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if i, err := os.Stat(name); err == nil && i.Size() > 10 {
			return name
		}
	}
	t.Fatalf("%s: no %s file", dir, ext)
	return ""
}
