package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A sync fails during a commit, and loses the decision or a marker. The program reopens that partition while Commit waits.
func TestCommit_SurvivesReopen(t *testing.T) {
	transactionLog := oncelog.TopicPartition{Topic: topic.TransactionState}
	for _, c := range []reopenedCommit{
		{isDirect: true, failing: transactionLog},
		{isDirect: true, failing: shopBills},
		{place: vfs.Place{Kind: vfs.PlaceRemote}, level: oncelog.DurabilityOS, failing: shopBills},
	} {
		t.Run(fmt.Sprint(c.failing, " direct ", c.isDirect), c.run)
	}
}

type reopenedCommit struct {
	isDirect bool
	place    vfs.Place
	level    oncelog.Durability // of the topics
	failing  oncelog.TopicPartition
}

func (c reopenedCommit) run(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	mem := vfs.NewMem()
	mem.SetPlace(c.place)
	var losing atomic.Pointer[rig.LosingSync]
	disk := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if armed := losing.Load(); armed != nil {
			return armed.Before(op)
		}
		return nil
	}})
	o := oncelog.Options{FS: disk, Direct: c.isDirect}
	s := must(oncelog.Open("data", o))
	defer s.Close(ctx)
	both := []oncelog.TopicPartition{shopOrders, shopBills}
	producer := oncelog.ProducerOptions{TransactionalID: "shop"}
	tx := must(must(s.NewProducer(ctx, producer)).Begin(ctx))
	for _, tp := range both {
		must(tp, s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Durability: c.level}))
		must(must(tx.Send(ctx, tp.Topic, oncelog.Message{Value: []byte("apples")})).Wait(ctx))
	}
	must(s, s.Sync(ctx))

	losing.Store(&rig.LosingSync{Mem: mem, Dir: c.failing.String()})
	ended := make(chan error, 1)
	go func() { ended <- tx.Commit(ctx) }()
	for must(must(s.Find(c.failing)).Metrics()).Failed == nil {
		must(s, ctx.Err())
		time.Sleep(time.Millisecond)
	}
	must(s, s.Reopen(ctx, c.failing))
	commitErr := <-ended

	o.FS = mem.CrashClone(vfs.CrashOptions{})
	after := must(oncelog.Open("data", o))
	defer after.Close(ctx)
	must(after.NewProducer(ctx, producer)) // It aborts the transaction if that is still ongoing.
	r := must(after.NewReader(oncelog.ReaderOptions{Partitions: both, Isolation: oncelog.ReadCommitted}))
	defer r.Close()
	records := 0
	for _, err := range r.Records(ctx) {
		must(r, err)
		records++
	}
	isAborted := commitErr != nil && records == 0
	if records != len(both) && !isAborted {
		t.Errorf("Commit has returned %v, and %d of %d records are committed", commitErr, records, len(both))
	}
}
