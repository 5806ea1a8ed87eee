package txncmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/txn"
)

// transaction is the state of a transactional id.
type transaction struct {
	id         string
	producer   batch.Producer
	state      string    // Kafka's name
	start      time.Time // zero if there was no transaction yet
	updated    time.Time // A broker does not report it.
	timeout    time.Duration
	partitions []topic.Partition

	prepared      txn.PreparedID // of the transaction if it waits for its outcome, or ""
	preparedAt    time.Time
	lastCommitted txn.PreparedID
}

// isOpen reports whether the transaction is ongoing, or decided and not completed yet.
func (t *transaction) isOpen() bool {
	return t.state == "Ongoing" || strings.HasPrefix(t.state, "Prepare")
}

// checkAbortable returns an error unless the transaction is ongoing and not prepared. completion says how
// a decided transaction completes, and registry names what keeps track of transactions.
func (t *transaction) checkAbortable(completion, registry string) error {
	switch {
	case t.prepared != "":
		return fmt.Errorf("the transaction of %q is prepared, and its application's database may have committed it: "+
			"start the application, or see 'oncelog txn resolve --help'; nothing was changed", t.id)
	case t.state == "Ongoing":
		return nil
	case t.isOpen():
		return fmt.Errorf("the transaction of %q is decided (%s) and cannot be aborted: %s", t.id, t.state, completion)
	}
	return fmt.Errorf("%q has no open transaction: its state is %s; "+
		"'oncelog txn hanging' finds those that the %s does not know", t.id, t.state, registry)
}

// blocked describes the records after the last stable offset of a partition.
type blocked struct {
	remote.Extent
	bytes, records int64 // A broker reports neither.
	counted        bool  // whether records is valid
}

// participant is a partition of a transaction.
type participant struct {
	topic.Partition
	blocked
	first                 int64 // the offset of the transaction's first record, or -1
	holdsBack, holdsKnown bool  // whether the transaction limits the last stable offset
}

// hanging is a transaction that is ongoing in a partition and unknown to the coordinator.
type hanging struct {
	txn.Hanging
	blocked
	ended bool
}

// showTransaction prints t. A table has the fields of two-phase commit in a row of their own, if twoPhase is set.
func (r *run) showTransaction(t *transaction, twoPhase bool) {
	o := r.Out
	o.Begin("transaction")
	o.String("transactional_id", t.id)
	o.Int("producer_id", t.producer.ID)
	o.Int("epoch", int64(t.producer.Epoch))
	o.String("state", t.state)
	o.Time("start", t.start)
	o.Duration("open_for", r.Now().Sub(t.start), t.isOpen() && !t.start.IsZero())
	o.Duration("timeout", t.timeout, t.prepared == "")
	if r.View != nil {
		o.Time("updated", t.updated)
	}
	o.Int("partitions", int64(len(t.partitions)))
	if twoPhase && !o.JSON {
		o.End()
		o.BeginChild("prepared")
	}
	if twoPhase || o.JSON && t.lastCommitted != "" {
		o.OptionalString("prepared_id", string(t.prepared))
		o.Duration("prepared_for", r.Now().Sub(t.preparedAt), t.prepared != "")
		o.OptionalString("last_committed_id", string(t.lastCommitted))
	}
	o.End()
}

// showWithPartitions prints t, unless it is nil, and a row with the given fields for each partition.
func (r *run) showWithPartitions(t *transaction, partitions []participant, fields func(*participant)) {
	if t != nil {
		r.showTransaction(t, t.prepared != "" || t.lastCommitted != "")
	}
	for i := range partitions {
		r.Out.BeginChild("partition")
		r.Out.String("partition", partitions[i].String())
		fields(&partitions[i])
		r.Out.End()
	}
}

func (r *run) showParticipant(p *participant) {
	r.Out.OptionalInt("first_offset", p.first, p.first >= 0)
	r.Out.OptionalInt("last_stable", p.Stable, p.Known)
	r.Out.OptionalBool("holds_back", p.holdsBack, p.holdsKnown)
	r.showBlocked(&p.blocked)
	if r.View != nil {
		r.Out.OptionalInt("held_bytes", p.bytes, p.Known)
	}
}

func (r *run) showEnded(p *participant) {
	r.Out.OptionalInt("last_stable", p.Stable, p.Known)
	r.Out.OptionalInt("log_end", p.End, p.Known)
}

func (r *run) showBlocked(b *blocked) {
	r.Out.OptionalInt("log_end", b.End, b.Known)
	if r.View != nil {
		r.Out.OptionalInt("held_records", b.records, b.Known && b.counted)
	} else {
		r.Out.OptionalInt("held_offsets", b.End-b.Stable, b.Known)
	}
}

func (r *run) showHanging(h *hanging) {
	o := r.Out
	o.Begin("hanging")
	o.String("partition", h.Partition.String())
	o.Int("producer_id", h.Producer.ID)
	o.Int("epoch", int64(h.Producer.Epoch))
	o.Int("first_offset", h.First)
	o.Time("last_write", h.Last)
	o.Duration("idle_for", r.Now().Sub(h.Last), true)
	o.OptionalInt("last_stable", h.Stable, h.Known)
	r.showBlocked(&h.blocked)
	if r.View != nil {
		o.Size("held_bytes", h.bytes)
	}
	o.Bool("ended", h.ended)
	o.End()
}
