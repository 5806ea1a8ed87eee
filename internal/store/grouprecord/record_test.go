package grouprecord

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
)

// at0 is the time of the records in these tests, 0000018bcfe56800 in hexadecimal.
const at0 = 1700000000000

func unhex(s string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

func TestReadKey(t *testing.T) {
	for _, c := range []struct {
		name, hex          string
		version            Type
		group, topic, rest string
		partition          int32
	}{
		{"offset", "0001 0001 67 0001 74 00000000", TypeOffset, "g", "t", "", 0},
		{"old offset", "0000 0001 67 0001 74 00000007", TypeLegacyOffset, "g", "t", "", 7},
		{"group without a name", "0001 0000 0001 74 00000001", TypeOffset, "", "t", "", 1},
		{"classic", "0002 0002 6767", TypeClassic, "gg", "", "", 0},
		{"consumer", "0003 0001 67", 3, "g", "", "", 0},
		{"member", "0005 0001 67 0001 6d", 5, "g", "", "\x00\x01m", 0},
		{"regular expression", "0010 0001 68 0003 742e2a", 16, "h", "", "\x00\x03t.*", 0},
		{"share group", "000b 0001 67", 11, "g", "", "", 0},
		{"member of a streams group", "0013 0001 67 0001 6d", 19, "g", "", "\x00\x01m", 0},
		{"of a newer Kafka", "0018 0001 67 07", 24, "g", "", "\x07", 0},
	} {
		k, known, err := ReadKey(unhex(c.hex))
		if err != nil || !known {
			t.Errorf("%s: %v, known %v", c.name, err, known)
			continue
		}
		if k.Type != c.version || string(k.Group) != c.group || string(k.Topic) != c.topic || string(k.Rest) != c.rest || k.Partition != c.partition {
			t.Errorf("%s: got %+v", c.name, k)
		}
	}
}

// TestReadKeySkips: a key of a newer version of Kafka that names no group is skipped.
func TestReadKeySkips(t *testing.T) {
	for _, h := range []string{"0018", "0063 ff", "7fff", "ffff"} {
		if _, known, err := ReadKey(unhex(h)); known || err != nil {
			t.Errorf("%s: known %v, %v", h, known, err)
		}
	}
}

func TestReadKeyRefuses(t *testing.T) {
	for name, h := range map[string]string{
		"empty":           "",
		"half a version":  "00",
		"no group":        "0001",
		"group cut":       "0001 0002 67",
		"negative length": "0001 ffff 0001 74 00000000",
		"no partition":    "0001 0001 67 0001 74 000000",
		"left over":       "0001 0001 67 0001 74 00000000 00",
		"classic cut":     "0002 0003 67",
		"member cut":      "0005 0001 67",
		"expression cut":  "0010 0001 67",
		"streams cut":     "0011",
	} {
		if k, known, err := ReadKey(unhex(h)); err == nil || known {
			t.Errorf("%s: read as %+v", name, k)
		}
	}
}

func TestReadOffset(t *testing.T) {
	const ms = "0000018bcfe56800" // 1700000000000
	for _, c := range []struct {
		name, hex string
		want      Offset
	}{
		{"version 0", "0000 000000000000002a 0001 6d" + ms, Offset{0, -1, 42, []byte("m"), at0, -1, nil}},
		{"version 1", "0001 000000000000002a 0000" + ms + "0000018bcfe56801", Offset{1, -1, 42, nil, at0, at0 + 1, nil}},
		{"version 1 without a time", "0001 000000000000002a 0000" + ms + "ffffffffffffffff", Offset{1, -1, 42, nil, at0, -1, nil}},
		{"version 2", "0002 000000000000002a 0000" + ms, Offset{2, -1, 42, nil, at0, -1, nil}},
		{"version 3", "0003000000000000002affffffff00000000018bcfe56800", Offset{3, -1, 42, nil, at0, -1, nil}},
		{"version 4", "0004 0000000000000000 00000005 02 6d" + ms + "00", Offset{4, 5, 0, []byte("m"), at0, -1, nil}},
		{"version 4 with the id of the topic", "0004 0000000000000001 00000000 01" + ms + "01 00 10 00112233445566778899aabbccddeeff", Offset{4, 0, 1, nil, at0, -1, nil}},
		{"version 4 with tags of a newer Kafka", "0004 0000000000000001 00000000 01" + ms + "02 07 02 0102 b960 00", Offset{4, 0, 1, nil, at0, -1, nil}},
	} {
		got, err := ReadOffset(unhex(c.hex))
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got.Version != c.want.Version || got.Offset != c.want.Offset || got.LeaderEpoch != c.want.LeaderEpoch || !bytes.Equal(got.Metadata, c.want.Metadata) ||
			got.CommitMs != c.want.CommitMs || got.ExpireMs != c.want.ExpireMs {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestReadOffsetRefuses(t *testing.T) {
	for name, h := range map[string]string{
		"empty":             "",
		"newer":             "0005 000000000000002a ffffffff 01 0000018bcfe56800 00",
		"negative":          "ffff 000000000000002a 0000 0000018bcfe56800",
		"offset cut":        "0003 0000",
		"null metadata":     "0003 000000000000002a ffffffff ffff 0000018bcfe56800",
		"no commit time":    "0003 000000000000002a ffffffff 0000",
		"left over":         "0003000000000000002affffffff00000000018bcfe5680000",
		"no tags":           "0004 000000000000002a ffffffff 01 0000018bcfe56800",
		"tag cut":           "0004 000000000000002a ffffffff 01 0000018bcfe56800 01 00 10 00",
		"length too large":  "0004 000000000000002a ffffffff ffffffffff7f",
		"length has no end": "0004 000000000000002a ffffffff ffffffffffffffffffffff",
	} {
		if v, err := ReadOffset(unhex(h)); err == nil {
			t.Errorf("%s: read as %+v", name, v)
		}
	}
}

// TestAppend expects the bytes that Kafka 4.1 writes.
func TestAppend(t *testing.T) {
	same := func(what string, got []byte, want string) {
		t.Helper()
		if !bytes.Equal(got, unhex(want)) {
			t.Errorf("%s: %x, want %s", what, got, want)
		}
	}
	same("key", AppendOffsetKey(nil, "g", "t", 0), "000100016700017400000000")
	same("key of a group", AppendKey(nil, TypeClassic, "g"), "0002 0001 67")
	c := Commit{Offset: 42, LeaderEpoch: -1, CommitMs: at0}
	same("value", AppendOffset(nil, c, OffsetVersion), "0004 000000000000002a ffffffff 01 0000018bcfe56800 00")
	c.LeaderEpoch, c.Metadata = 3, "txn 1"
	same("value with everything", AppendOffset(nil, c, OffsetVersion), "0004 000000000000002a 00000003 06 74786e2031 0000018bcfe56800 00")
	same("value for Kafka 3", AppendOffset(nil, c, 3), "0003 000000000000002a 00000003 0005 74786e2031 0000018bcfe56800")
	c.ExpireMs = at0 + 1
	same("value with its own time", AppendOffset(nil, c, OffsetVersion), "0001 000000000000002a 0005 74786e2031 0000018bcfe56800 0000018bcfe56801")
}

func TestReadClassicHeader(t *testing.T) {
	type header struct {
		protocolType string
		generation   int32
		stateMs      int64
		members      int
	}
	const member = "0001 6d 0001 63 0001 68 00000001 00000001 00000000 00000000"
	for _, c := range []struct {
		name, hex string
		want      header
	}{
		{"version 0", "0000 0008 636f6e73756d6572 00000002 ffff ffff 00000000", header{"consumer", 2, -1, 0}},
		{"version 1", "0001 0000 00000000 0001 70 0001 6c 00000001" + member, header{"", 0, -1, 1}},
		{"version 2", "0002 0008 636f6e73756d6572 00000002 ffff ffff 0000018bcfe56800 00000000", header{"consumer", 2, at0, 0}},
		{"version 3", "0003 0008 636f6e73756d6572 00000002 0005 72616e6765 0001 6c 0000018bcfe56800 00000002" + member + member, header{"consumer", 2, at0, 2}},
		{"version 4", "0004 09 636f6e73756d6572 00000002 00 00 0000018bcfe56800 01 00", header{"consumer", 2, at0, 0}},
	} {
		g, members, err := ReadClassicHeader(unhex(c.hex))
		if got := (header{g.ProtocolType, g.Generation, g.StateMs, members}); err != nil || got != c.want {
			t.Errorf("%s: got %+v, %v, want %+v", c.name, got, err, c.want)
		}
	}
	for name, h := range map[string]string{
		"empty": "", "newer": "0005 09", "cut": "0003 0008 636f", "more members than bytes": "0000 0000 00000000 ffff ffff 7fffffff",
	} {
		if got, _, err := ReadClassicHeader(unhex(h)); err == nil {
			t.Errorf("%s: read as %+v", name, got)
		}
	}
}

func FuzzReadKey(f *testing.F) {
	for _, h := range []string{"000100016700017400000000", "0000 0001 67 0001 74 00000007", "0002 0002 6767", "0005 0001 67 0001 6d", "0010 0001 67", "0001ffff"} {
		f.Add(unhex(h))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		k, known, err := ReadKey(b)
		if err != nil && known {
			t.Fatal("known, and an error")
		}
		if known && k.Type == TypeOffset {
			if again := AppendOffsetKey(nil, string(k.Group), string(k.Topic), k.Partition); !bytes.Equal(again, b) {
				t.Fatalf("%x written again is %x", b, again)
			}
		}
	})
}

func FuzzReadOffset(f *testing.F) {
	for _, h := range []string{"0003000000000000002affffffff00000000018bcfe56800", "0004 0000000000000001 00000000 01 0000018bcfe56800 00",
		"0001 000000000000002a 0000 0000018bcfe56800 0000018bcfe56801", "0004 0000000000000001 00000000 01 0000018bcfe56800 01 00 02 0011"} {
		f.Add(unhex(h))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := ReadOffset(b)
		if err != nil || v.ExpireMs == 0 || v.ExpireMs < -1 {
			return
		}
		c := Commit{Offset: v.Offset, LeaderEpoch: v.LeaderEpoch, Metadata: string(v.Metadata), CommitMs: v.CommitMs, ExpireMs: max(v.ExpireMs, 0)}
		if len(c.Metadata) > 1<<15-1 {
			return
		}
		again, err := ReadOffset(AppendOffset(nil, c, OffsetVersion))
		if err != nil || again.Offset != v.Offset || again.LeaderEpoch != v.LeaderEpoch || !bytes.Equal(again.Metadata, v.Metadata) ||
			again.CommitMs != v.CommitMs || again.ExpireMs != v.ExpireMs {
			t.Fatalf("%+v written again is %+v, %v", v, again, err)
		}
	})
}

func FuzzReadClassic(f *testing.F) {
	for _, h := range []string{"0003 0008 636f6e73756d6572 00000002 ffff ffff 0000018bcfe56800 00000000", "0004 09 636f6e73756d6572 00000002 00 00 0000018bcfe56800 01 00"} {
		f.Add(unhex(h))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, members, headerErr := ReadClassicHeader(b)
		if members < 0 || members > len(b) {
			t.Fatalf("%d members in %d bytes", members, len(b))
		}
		c, err := ReadClassic(b)
		if err != nil {
			return
		}
		if headerErr != nil || members != len(c.Members) {
			t.Fatalf("the header has %d members, %v; the group has %d", members, headerErr, len(c.Members))
		}
		if len(b) > 1<<15-1 { // A compact string may be too long for the version that is written.
			return
		}
		c.Version = classicVersion
		if again, err := ReadClassic(AppendClassic(nil, &c)); err != nil || !reflect.DeepEqual(again, c) {
			t.Fatalf("%+v written again is %+v, %v", c, again, err)
		}
	})
}
