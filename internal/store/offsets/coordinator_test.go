package offsets

import (
	"errors"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// member returns the key of the record of a KIP-848 member, type 5.
func memberKey(group, member string) []byte {
	return grouprecord.AppendString(grouprecord.AppendKey(nil, 5, group), member)
}

func (b *bed) publish(group string, records ...GroupRecord) {
	b.t.Helper()
	if _, err := b.s.PublishRecords(ctx, group, records); err != nil {
		b.t.Fatal(err)
	}
}

// wantRecords compares the records of a group, after a restart too.
func (b *bed) wantRecords(group string, want ...GroupRecord) {
	b.t.Helper()
	for _, when := range []string{"", " after a restart"} {
		got := must(b.s.Records(ctx, group))
		if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			b.t.Errorf("records%s are %q, want %q", when, got, want)
		}
		b.s = b.store()
	}
}

func TestPublishRecords(t *testing.T) {
	b := newBed(t, 2, log.Options{Config: log.Config{Durability: log.DurabilityFsync}})
	m, n := GroupRecord{Key: memberKey("g", "m"), Value: []byte("one")}, GroupRecord{Key: memberKey("g", "n"), Value: []byte("two")}
	b.publish("g", m, n)
	b.publish("h", GroupRecord{Key: memberKey("h", "m"), Value: []byte("other")})
	b.wantRecords("g", m, n)
	m.Value = []byte("three")
	b.publish("g", m)
	b.wantRecords("g", n, m)
	b.publish("g", GroupRecord{Key: n.Key})
	b.wantRecords("g", m)
	b.wantRecords("absent")
	for _, key := range [][]byte{nil, memberKey("h", "m"), grouprecord.AppendOffsetKey(nil, "g", "t", 0), {0, 5, 0, 9}} {
		if _, err := b.s.PublishRecords(ctx, "g", []GroupRecord{m, {Key: key}}); !errors.Is(err, ErrInvalidGroup) {
			t.Errorf("key %q: %v, want ErrInvalidGroup", key, err)
		}
	}
	b.wantRecords("g", m)
}

// TestTrim_GroupRecords: trimming keeps the records of members, and of types that only Kafka
// knows.
func TestTrim_GroupRecords(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.o.StateRecords = 1
	b.s = b.store()
	records := []GroupRecord{
		{Key: memberKey("g", "m"), Value: []byte("member")},
		{Key: grouprecord.AppendKey(nil, 99, "g"), Value: []byte("of the future")},
	}
	b.publish("g", records[0])
	b.publish("g", records[1])
	b.commit("g", at(0, 7))
	for i := range int64(1000) {
		b.commit("busy", at(0, i))
	}
	if err := b.s.Trim(ctx); err != nil {
		t.Fatal(err)
	}
	if f := b.logs[0].Frontiers(); f.LogStart < 500 {
		t.Errorf("the log is as long as it was: %+v", f)
	}
	got := map[string]string{}
	for _, r := range must(b.s.Records(ctx, "g")) {
		got[string(r.Key)] = string(r.Value)
	}
	for _, r := range records {
		if got[string(r.Key)] != string(r.Value) {
			t.Errorf("record %q is %q, want %q", r.Key, got[string(r.Key)], r.Value)
		}
	}
	b.same()
	b.want("g", 0, 7, 7)
}
