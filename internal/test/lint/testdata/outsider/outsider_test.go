package outsider

import (
	"context"
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var (
	ctx   = context.Background()
	topic = oncelog.TopicPartition{Topic: "t"}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, want error, calls map[string]error) {
	t.Helper()
	for name, err := range calls {
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
}

func failure[T any](_ T, err error) error { return err }

func record() batch.Batch {
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None, LeaderEpoch: batch.None})
	b.Add(1, []byte("key"), []byte("value"))
	built, err := b.Finish()
	if err != nil {
		panic(err)
	}
	return built
}

func open(t *testing.T) (*oncelog.Store, *log.Log) {
	s, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 1 << 20, Manual: true})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close(ctx)) })
	must(t, s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
	l, err := s.Partition(topic)
	must(t, err)
	return s, l
}

func TestWriteAheadCalls_LogOfStore(t *testing.T) {
	_, l := open(t)
	refused(t, log.ErrOwned, map[string]error{
		"AppendRecords": failure(l.AppendRecords(ctx, make([]batch.DraftRecord, 1), log.AppendOptions{})),
		"Rewind":        l.Rewind(ctx, 0),
		"Reset":         l.Reset(ctx, 5),
	})
}

func TestOwner_LogOfStore(t *testing.T) {
	_, l := open(t)
	for _, o := range []log.Owner{{Log: l}, {l}, log.Own(l, struct{}{})} {
		c := o.BeginCopy()
		log.CutCopies([]*log.Copy{c})
		refused(t, log.ErrOwned, map[string]error{
			"Close": failure(o.Close(ctx)), "Abandon": o.Abandon(), "Unseat": o.Unseat(), "Freeze": o.Freeze(ctx),
			"ShowEnded": o.ShowEnded(batch.Marker{}), "Copy.Write": failure(c.Write(ctx, log.CopyOptions{})),
		})
		c.End()
		o.StopAppends()
		o.SetConfig(log.Config{BatchBytesMax: 1})
		must(t, failure(o.Append(ctx, record(), log.AppendOptions{})))
	}
	a, err := l.Append(ctx, record(), log.AppendOptions{NoWait: true})
	must(t, err)
	if l.AdvanceHighWatermark(a.LastOffset + 1); l.Frontiers().HighWatermark > a.LastOffset {
		t.Error("readers see a record that is not flushed")
	}
}

func TestStateTopic_OfStore(t *testing.T) {
	s, _ := open(t)
	must(t, s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(topic, 0)}, oncelog.CommitOptions{}))
	l, err := s.Partition(oncelog.TopicPartition{Topic: "__consumer_offsets"})
	must(t, err)
	next := record()
	next.Stamp(1, 0)
	refused(t, oncelog.ErrInternalTopic, map[string]error{
		"Owner.Append":     failure(log.Owner{Log: l}.Append(ctx, record(), log.AppendOptions{})),
		"AppendReplica":    failure(l.AppendReplica(ctx, next, log.ReplicaOptions{})),
		"DeleteSuperseded": failure(l.DeleteSuperseded(ctx, 1)),
		"Truncate":         l.Truncate(ctx, 1),
	})
}

// Inference of types gives a program the zero value of a key, which it cannot name.
func zeroKey[K, R any](func(*log.Log, K) R) (k K) { return k }

func TestKey_MadeUp(t *testing.T) {
	s, l := open(t)
	key := zeroKey(log.Hold)
	refused(t, log.ErrOwned, map[string]error{"HeldLog": failure(s.HeldLog(key, topic))})
	if log.Hold(l, key) != log.Hold(nil, key) {
		t.Error("Hold gives the log away")
	}
	closeIt, _ := s.Transactions().Hold(key)
	closeIt()
	s.Transactions().Close()
	must(t, failure(s.Transactions().InitProducerID(ctx, "id", txn.InitOptions{})))
}

func TestOwner_OwnLog(t *testing.T) {
	for _, owned := range []bool{false, true} {
		l, err := log.Load(log.Options{Dir: t.TempDir(), Partition: oncelog.TopicPartition{Topic: "__consumer_offsets"}, Owned: owned})
		must(t, err)
		must(t, failure(l.Recover(ctx)))
		o := log.Owner{Log: l}
		must(t, failure(o.Append(ctx, record(), log.AppendOptions{})))
		must(t, o.Freeze(ctx))
		o.Thaw()
		must(t, failure(o.DeleteSuperseded(ctx, 1)))
		if p, err := o.Close(ctx); err != nil || p.RecoveryPoint != 1 || p.LogStart != 1 || !o.Ended() {
			t.Errorf("Close: %+v, %v", p, err)
		}
	}
}
