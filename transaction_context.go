package oncelog

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/store/table"
)

// This file has what the library learns from the context of a transaction's function: which transactions a lookup belongs
// to, and which ones enclose a commit.

// runningKey is the key under which a context has the innermost transaction that has not ended.
type runningKey struct{}

// runningTxn returns the innermost transaction whose function has got a context, or nil.
func runningTxn(ctx context.Context) *Txn {
	t, _ := ctx.Value(runningKey{}).(*Txn)
	return t
}

// enclosing returns the transaction in whose function that of t runs, or nil.
func (t *Txn) enclosing() *Txn { return runningTxn(t.running.Context) }

// enclosingGroup returns the group of the pipeline whose handler has got a context, or "".
func enclosingGroup(ctx context.Context) string {
	for t := runningTxn(ctx); t != nil; t = t.enclosing() {
		if t.producer.inPipeline {
			return t.producer.tables.Pipeline.Group
		}
	}
	return ""
}

// runningContext is the context of a transaction's function. It is part of its Txn, so it needs no allocation.
type runningContext struct {
	context.Context
	txn *Txn
}

func (c *runningContext) Value(key any) any {
	if key == (runningKey{}) && !c.txn.lookups.IsOver() {
		return c.txn
	}
	return c.Context.Value(key)
}

// String keeps package fmt from reading the fields of the transaction.
func (c *runningContext) String() string { return "oncelog.Txn" }

// contextOf returns the context for the transaction's function. Call it once.
func (t *Txn) contextOf(parent context.Context) context.Context {
	t.running = runningContext{parent, t}
	return &t.running
}

// ContextOf is Txn.contextOf, for package sqltx.
func (storeInside) ContextOf(parent context.Context, t *Txn) context.Context {
	return t.contextOf(parent)
}

// appendLookups precedes a lookup in a table. It appends the lookups of the store's transactions that enclose the caller.
func (s *Store) appendLookups(ctx context.Context, dst []*table.Lookups, in *table.Table) []*table.Lookups {
	for t := runningTxn(ctx); t != nil; t = t.enclosing() {
		if t.producer.store == s {
			t.claimBeforeLookup(ctx, in)
			dst = append(dst, &t.lookups)
		}
	}
	return dst
}

// claimBeforeLookup gives a repeated run its claims if it has lost in a table. It would otherwise lose again whenever it takes
// longer from its lookup to its write than the other writers do.
func (t *Txn) claimBeforeLookup(ctx context.Context, in *table.Table) {
	if t.claims == nil || t.usesTables.Load() {
		return
	}
	if t.lockTables(ctx) != nil { // The transaction's own calls return that error.
		return
	}
	defer t.leaveView()
	if t.claims.HasKeyIn(in) {
		t.beginTables(ctx)
	}
}

// hasSentTo reports whether the ongoing transaction has records for a topic. The caller holds the gate.
func (p *Producer) hasSentTo(topic string) bool {
	return slices.ContainsFunc(p.used, func(l *accumulator) bool { return l.Topic == topic })
}

var errInner = fmt.Errorf("%w: a function that uses tables runs again after a conflict, and would repeat the transaction inside it; "+
	"write with the function's own transaction, or, if a repeat is harmless, give the inner one a context from outside the function", ErrInvalidOptions)

// checkNesting precedes a commit. It returns an error if a conflict of an enclosing transaction could repeat this one's
// writes, or a conflict of this one those of an inner transaction. The caller holds the gate.
func (t *Txn) checkNesting(ctx context.Context) error {
	p := t.producer
	if t.hasInner.Load() && !p.tables.IsEmpty() {
		return errInner
	}
	writes := len(p.used) > 0 || p.touched.Load() || p.tables.HasPuts()
	if !writes {
		return nil
	}
	for outer := runningTxn(ctx); outer != nil; outer = outer.enclosing() {
		if outer == t || !outer.isRepeated {
			continue
		}
		if outer.usesTables.Load() {
			return errInner
		}
		outer.hasInner.Store(true)
	}
	return nil
}
