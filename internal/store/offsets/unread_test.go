package offsets

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// newBedWithUnread returns a bed whose table knows group g, and lacks its last commits.
func newBedWithUnread(t *testing.T) *bed {
	b := newBed(t, 1, log.Options{})
	for offset := range int64(4) {
		b.commit("g", at(0, offset))
	}
	if b.countUnread() < 2 {
		t.Fatal("each commit reads the log")
	}
	return b
}

func (b *bed) countUnread() int64 { return b.of("g").Frontiers().LogEnd - b.s.at(0).next }

func TestUnreadCommits_ShareGroup(t *testing.T) {
	b := newBedWithUnread(t)
	key := grouprecord.AppendKey(nil, grouprecord.TypeShareState, "g")
	b.publish("g", GroupRecord{Key: key, Value: unhex("0000 01 01 01 00")})
	if err := b.of("g").Sync(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := b.s.Commit(ctx, "g", []Commit{at(0, 9)}, log.AppendOptions{}); !errors.Is(err, ErrInvalidGroup) {
		t.Errorf("got %v, want ErrInvalidGroup", err)
	}
}

func TestUnreadCommits_DamageStaysReported(t *testing.T) {
	b := newBedWithUnread(t)
	b.records("g", grouprecord.AppendOffsetKey(nil, "g", "t", 0), []byte{})
	if _, err := b.s.Describe(ctx, "g"); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	for range 2 {
		if _, err := b.s.Commit(ctx, "g", []Commit{at(0, 9)}, log.AppendOptions{}); !errors.Is(err, ErrDamaged) {
			t.Errorf("commit: got %v, want ErrDamaged", err)
		}
	}
}

func TestUnreadCommits_Fetch(t *testing.T) {
	b := newBedWithUnread(t)
	const last = 3*unreadMax + 5
	for offset := range int64(last + 1) {
		b.commit("g", at(0, offset))
		if n := b.countUnread(); n > unreadMax {
			t.Fatalf("%d records are unread", n)
		}
	}
	b.stage("g", 1, at(0, 1000))
	b.want("g", 0, last, unstableNumber)
	b.end("g", 1, true)
	b.commit("g", at(1, 7))
	b.want("g", 0, 1000, 1000)
	b.want("g", 1, 7, 7)
}
