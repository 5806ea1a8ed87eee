package ledger

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/oncelog/oncelog"
)

// desk is one pipeline, with its input and its kind of jobs.
type desk struct {
	group, topic string
	newJob       func() job
}

// desks has the tellers first, who do every kind of job. The others use no wallets, which producers write.
var desks = []desk{
	{"tellers", jobsTopic, newJob},
	{"auditors", "audits", newAuditOfAccounts},
	{"day-shift", "days", func() job { return newDutyIn(namesTable) }},
	{"night-shift", "nights", func() job { return newDutyIn(accountsTable) }},
}

func newAuditOfAccounts() job {
	j := newJobOf(audit)
	j.X, j.Y = twoOf(firstAccount, accounts)
	return j
}

// newDutyIn returns a change of duty that writes only one table.
func newDutyIn(table string) job {
	j := newJobOf(duty)
	if j.X.table() != table {
		j.X, j.Y = j.Y, j.X
	}
	return j
}

// runPipeline returns nil after an error that the pipeline's options explain. With stopsAtEnd, it calls it again instead.
func (b *Bank) runPipeline(ctx context.Context, d desk, load Load, stopsAtEnd bool) error {
	o := oncelog.PipelineOptions{Group: d.group, Topic: d.topic, Tables: Tables, Workers: load.Workers, StopAtEnd: stopsAtEnd}
	hasState, replayed := load.HasState, "records replayed by workers"
	isTeller := d.topic == jobsTopic
	if !isTeller {
		hasState, replayed = !stopsAtEnd && rand.IntN(3) == 0, "records replayed by joins"
		o.Workers = 1 + rand.IntN(2)
	}
	if hasState {
		o.Load = func(context.Context) error { return nil }
	}
	var seen sync.Map
	handler := func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
		if _, isReplay := seen.LoadOrStore(string(r.Value), nil); isReplay && hasState {
			b.observer.Failed("the "+d.group, brokenf("a call with Load has seen the job %s twice", r.Value))
		} else if isReplay {
			b.observer.Count(replayed, 1)
		}
		if rand.IntN(6) == 0 { // Transactions then also end by their duration.
			pause(ctx, 1+rand.IntN(4))
		}
		return handle(r, outputAccess{lookups{ctx, b.tables}, out}, isTeller)
	}
	err := b.store.RunPipeline(ctx, o, handler)
	switch {
	case hasState && errors.Is(err, oncelog.ErrConflict):
		b.observer.Count("conflicts of pipelines with state", 1)
		pause(ctx, 1+int(load.Hold.Milliseconds()/100)) // The next call loses too while its key is held.
		return nil
	case errors.Is(err, oncelog.ErrInvalidOptions) && strings.Contains(err.Error(), "has missed an earlier Put"):
		b.observer.Count("lookups that miss a Put", 1)
		if stopsAtEnd {
			return b.runPipeline(ctx, d, load, stopsAtEnd) // Each call commits at least one record.
		}
		return nil
	}
	return err
}
