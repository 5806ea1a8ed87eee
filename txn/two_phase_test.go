package txn

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// preparedHex is ongoingHex with the timeout that Kafka gives two-phase transactions, and with tag 10001 as
// two_phase_record.go describes it.
var preparedHex = strings.Join([]string{
	"00010000000000000fa00000", "7fffffff", "01020274030000000000000001000000018bcfe568000000018bcfe56800",
	"03", "00080000000000000fa0", "02020002",
	"914e", "65", "0f", // the tag, its size, the flags
	strings.Repeat("cc", 16), strings.Repeat("aa", 16), strings.Repeat("0d", 16), "0000018bcfe56800", "0000ea60",
	"01020304", "0000000000000005", "0000000000000007",
	"01020304", "ffffffffffffffff", "ffffffffffffffff",
}, "")

func TestPrepared_Record(t *testing.T) {
	id := func(digits string) PreparedID { return PreparedID(strings.Repeat(digits, 16)) }
	want := kept(Ongoing, 0, -1, 2, both, at0, at0)
	want.TimeoutMs, want.twoPhase = noTimeout, &twoPhase{
		committed: outcome{id("cc"), true}, aborted: outcome{id("aa"), false},
		prepared: id("0d"), preparedMs: at0, timeoutMs: 60_000, extents: []extent{{0x01020304, 5, 7}, {0x01020304, -1, -1}},
	}
	raw := unhex(t, preparedHex)
	if got, err := ReadValue(raw); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read is %+v with %+v, %v", got, got.twoPhase, err)
	}
	if got := AppendValue(nil, &want); !bytes.Equal(got, raw) {
		t.Errorf("written is\n%x, want\n%x", got, raw)
	}
	for name, change := range map[string]func(*Transaction){
		"not ongoing":       func(t *Transaction) { t.State = PrepareCommit },
		"another partition": func(t *Transaction) { t.Partitions = append(t.Partitions[:2:2], part("u", 0)) },
	} {
		bad := want
		change(&bad)
		if _, err := ReadValue(AppendValue(nil, &bad)); err == nil {
			t.Errorf("%s: the record is accepted", name)
		}
	}
}

func (b *bed) prepare(p batch.Producer) PreparedID {
	b.t.Helper()
	b.mustSend("x", p, part("t", 0), 0, 1)
	id, err := b.c.Prepare(ctx, "x", p, PrepareOptions{})
	b.want(err, nil, "prepare")
	return id
}

func (b *bed) takeOver() batch.Producer {
	b.t.Helper()
	p, err := b.c.InitProducerID(ctx, "x", InitOptions{TwoPhase: true, Wait: true})
	b.want(err, nil, "take over")
	return p
}

// TestPrepared_LastEpoch: a transaction is prepared at the last epoch, and each way to commit it is repeated.
func TestPrepared_LastEpoch(t *testing.T) {
	for name, commit := range map[string]func(b *bed, p batch.Producer, id PreparedID) func() (batch.Producer, error){
		"End": func(b *bed, p batch.Producer, _ PreparedID) func() (batch.Producer, error) {
			return func() (batch.Producer, error) { return b.c.End(ctx, "x", p, EndOptions{Commit: true, Prepared: true}) }
		},
		"Resolve": func(b *bed, p batch.Producer, id PreparedID) func() (batch.Producer, error) {
			return func() (batch.Producer, error) { return b.c.Resolve(ctx, "x", p, id) }
		},
		"takeover": func(b *bed, old batch.Producer, id PreparedID) func() (batch.Producer, error) {
			p := b.takeOver()
			_, err := b.c.End(ctx, "x", old, EndOptions{Prepared: true})
			b.want(err, ErrProducerFenced, "abort by the old producer")
			_, err = b.c.InitProducerID(ctx, "x", InitOptions{TwoPhase: true, Expected: &old})
			b.want(err, ErrProducerFenced, "return of the old producer")
			_, err = b.c.Prepare(ctx, "x", p, PrepareOptions{})
			b.want(err, ErrPrepared, "prepare by the new producer")
			return func() (batch.Producer, error) { return b.c.Resolve(ctx, "x", p, id) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, Options{})
			p := b.takeOver()
			p.Epoch, b.c.shard("x").entries["x"].t.Producer.Epoch = epochsUsed, epochsUsed
			id := b.prepare(p)
			call := commit(b, p, id)
			next, err := call()
			b.want(err, nil, "commit")
			b.crash()
			if again, err := call(); err != nil || again != next || next.ID == p.ID {
				t.Fatalf("%v is followed by %v, and then by %v, %v", p, next, again, err)
			}
			if second := b.prepare(next); second == id {
				t.Errorf("the id %s repeats", id)
			}
			_, err = b.c.Resolve(ctx, "x", b.takeOver(), id)
			b.want(err, nil, "abort the next one")
			b.wantVisible(part("t", 0), "0")
			b.wantStable()
		})
	}
}

// TestPrepared_VersionZero: records of version 0 have no tags, so a prepared transaction gets version 1.
func TestPrepared_VersionZero(t *testing.T) {
	b := newBed(t, Options{host: hostOptions{Foreign: true}})
	id := b.prepare(b.takeOver())
	for range 2 {
		b.crash()
		_, err := b.c.Resolve(ctx, "x", b.takeOver(), id)
		b.want(err, nil, "resolve")
	}
	b.wantVisible(part("t", 0), "0")
}
