package membership

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
	"time"
)

// The bytes are those that Apache Kafka 4.1.2 and 4.4.0 wrote.
const (
	topicBytes     = "f6f955bdd6ac419eb16a69867f72cba5"
	memberKey      = "0005 0001 67 0001 6d"
	memberBytes    = "0000 00 00 0e636f6e766572736174696f6e73 0b2f3132372e302e302e31 02 0274 01 00001388 00 01 00 01 00"
	currentBytes41 = "0000 00000001 00000001 01 02 " + topicBytes + " 02 00000000 00 02 " + topicBytes + " 02 00000001 00 00"
	currentBytes44 = "0000 00000002 00000000 00 02 " + topicBytes + " 03 00000000 00000001 01 00 09 03 00000002 00000002 01 00"
)

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestRecord_KafkaBytes(t *testing.T) {
	var id TopicID
	copy(id[:], unhex(t, topicBytes))
	at := Holding{{Partition{id, 0}, 2}, {Partition{id, 1}, 2}}
	for _, c := range []struct {
		name, key, value string
		want             Record
	}{
		{"member", memberKey, memberBytes, Record{Key{TypeMember, "m"}, &Member{
			ClientID: "conversations", ClientHost: "/127.0.0.1", Topics: []string{"t"}, Rebalance: 5 * time.Second,
		}}},
		{"epoch", "0003 0001 67", "0000 00000001 01 00 08 54f29e6401cd7b50", Record{Key{Type: TypeEpoch}, Epoch{1, 0x54f29e6401cd7b50}}},
		{"epoch without topics", "0003 0001 67", "0000 00000004 00", Record{Key{Type: TypeEpoch}, Epoch{Epoch: 4}}},
		{"target", "0007 0001 67 0001 6d", "0000 02 " + topicBytes + " 03 00000000 00000001 00 00", Record{Key{TypeTarget, "m"}, Target(at.partitions())}},
		{"target epoch", "0006 0001 67", "0000 00000001 00", Record{Key{Type: TypeTargetEpoch}, TargetEpoch(1)}},
		{"waiting", "0008 0001 67 0001 6e", "0000 00000002 00000000 02 01 01 00", Record{Key{TypeCurrent, "n"}, &Current{Epoch: 2, State: MemberUnreleased}}},
		{"current of 4.4", "0008 0001 67 0001 6d", currentBytes44, Record{Key{TypeCurrent, "m"}, &Current{Epoch: 2, Assigned: at}}},
		{"regular expression", "0010 0001 67 0003 742e2a", "0000 02 0274 000000000000002d 000001a29b02cc38 00",
			Record{Key{TypeRegex, "t.*"}, &Resolved{[]string{"t"}, 45, time.UnixMilli(0x01a29b02cc38)}}},
		{"new classic group", "0002 0001 67", "0003 0000 00000000 ffff ffff 000001a29b02d2d8 00000000",
			Record{Key{Type: TypeClassic}, &ClassicGroup{Changed: time.UnixMilli(0x01a29b02d2d8)}}},
		{"empty classic group", "0002 0001 67", "0003 0008636f6e73756d6572 00000003 ffff ffff 000001a29b02d529 00000000",
			Record{Key{Type: TypeClassic}, &ClassicGroup{ProtocolType: "consumer", Generation: 3, Changed: time.UnixMilli(0x01a29b02d529)}}},
		{"deleted", memberKey, "", Record{Key: Key{TypeMember, "m"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			key, value := unhex(t, c.key), unhex(t, c.value)
			if c.value == "" {
				value = nil
			}
			group, got, err := Decode(key, value)
			if err != nil || group != "g" || !reflect.DeepEqual(got, c.want) {
				t.Errorf("decoded %q %+v %+v, %v", group, got.Key, got.Value, err)
			}
			if again := c.want.AppendKey(nil, "g"); string(again) != string(key) {
				t.Errorf("key %x, want %x", again, key)
			}
			if again := c.want.Encode(); string(again) != string(value) {
				t.Errorf("value %x, want %x", again, value)
			}
		})
	}
}

// Kafka 4.1 does not write since when a member has a partition.
func TestDecode_CurrentWithoutEpochs(t *testing.T) {
	_, r, err := Decode(unhex(t, "0008 0001 67 0001 6d"), unhex(t, currentBytes41))
	if err != nil {
		t.Fatal(err)
	}
	c := r.Value.(*Current)
	if c.State != MemberUnrevoked || indexes(c.Assigned.partitions()) != "[0]" || indexes(c.Revoking.partitions()) != "[1]" || c.Assigned[0].Since != 1 {
		t.Errorf("%+v", c)
	}
}

func TestRecord_ClassicRoundTrip(t *testing.T) {
	want := Record{Key{Type: TypeClassic}, &ClassicGroup{
		ProtocolType: "consumer", Protocol: "range", Generation: 7, Leader: "m", Changed: time.UnixMilli(5), Members: []ClassicMember{{
			ID: "m", Instance: "i", ClientID: "c", ClientHost: "/h", Rebalance: time.Minute, Session: time.Second,
			Subscription: []byte("s"), Assignment: []byte("a"),
		}},
	}}
	if _, got, err := Decode(want.AppendKey(nil, "g"), want.Encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got.Value, err)
	}
}

func FuzzDecode(f *testing.F) {
	for _, key := range []string{"0002000167", "0003000167", "00060001670000"} {
		f.Add([]byte(key), []byte("00000000000100"))
	}
	f.Add([]byte("\x00\x05\x00\x01g\x00\x01m"), []byte("\x00\x00\x00\x00\x01\x01\x01\x01\x00\x00\x00\x00\x00\x00"))
	f.Add([]byte("\x00\x08\x00\x01g\x00\x01m"), []byte("\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x01\x01\x00"))
	f.Add([]byte("\x00\x02\x00\x01g"), []byte("\x00\x03\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		group, r, err := Decode(key, value)
		if err != nil {
			return
		}
		g := Group{Name: group}
		g.Apply(r)
		if _, known := r.Value.(opaque); known || r.Value == nil {
			return
		}
		again, twice, err := Decode(r.AppendKey(nil, group), r.Encode())
		if err != nil || again != group || string(r.Encode()) != string(twice.Encode()) {
			t.Errorf("%q %+v\nbecame %q %+v, %v", group, r.Value, again, twice.Value, err)
		}
	})
}
