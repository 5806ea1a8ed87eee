package log

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// This file connects a log to its append lock. Package appendlock has the rules of who waits, who overtakes and who
// gives up.

// The lacks of an append that the lock has kept out, or that has yielded to callers that waited longer.
var (
	lackThaw = &lack{
		what:     "its turn, because another goroutine keeps appends out",
		waitsFor: storage.WaitsForThaw,
		signals:  func(_ *Log, d demand) signals { return signals{d.ticket.Signal()} },
		request: func(_ context.Context, l *Log, _ demand) error {
			if l.isJournalOutOfSpace() { // That goroutine may be waiting for the journal.
				return errJournalFull
			}
			return wait.ErrBlocked
		},
	}
	lackTurn = &lack{
		what:     "its turn, because another goroutine is creating a segment or writing to it",
		isBrief:  true,
		waitsFor: storage.WaitsForThaw,
		signals:  lackThaw.signals,
		request:  func(context.Context, *Log, demand) error { return wait.ErrBlocked },
	}
)

// attempt calls write with the append lock held, if the log takes appends now.
func (l *Log) attempt(d *demand, write func() error) (err error) {
	l.appendMu.Lock()
	switch l.appendMu.EnterLocked(&d.ticket, d.try) {
	case appendlock.Enter:
		if err = l.writable(); err == nil {
			err = write()
		}
	case appendlock.WaitBriefly:
		err = lackTurn
	case appendlock.Wait:
		err = lackThaw
	case appendlock.GiveUp:
		err = ErrBusy
	}
	l.appendMu.Unlock()
	return err
}

// isKeptOut reports whether an attempt has failed because of the append lock.
func isKeptOut(err error) bool { return err == lackTurn || err == lackThaw }

// waitForLock repeats an attempt that was kept out with err, from a place in the lock's queue. The append keeps its
// place while it allocates blocks, because later appends could otherwise use them up again and again. It leaves the
// queue before it waits for anything else.
func (l *Log) waitForLock(ctx context.Context, d *demand, write func() error, err error) error {
	l.appendMu.Join(&d.ticket, d.try)
	defer l.appendMu.Leave(&d.ticket)
	for isKeptOut(err) || err == lackBlocks {
		lacking := err.(*lack)
		if d.givesUpOn(lacking) {
			return ErrBusy
		}
		err = l.waitForResource(ctx, lacking, d, write)
	}
	return err
}

// freeze makes appends wait until thaw. If another goroutine keeps appends out already, it
// waits for that first, unless ctx ends.
func (l *Log) freeze(ctx context.Context) error {
	if err := l.appendMu.LockWhenFree(ctx); err != nil {
		return err
	}
	l.appendMu.HoldLocked(appendlock.Freeze)
	l.appendMu.Unlock()
	return nil
}

// thaw lets appends continue after freeze.
func (l *Log) thaw() {
	l.appendMu.Lock()
	l.releaseLocked(appendlock.Freeze)
	l.appendMu.Unlock()
}

// unlockedIO calls do with the mutex released, and keeps other appends out meanwhile. do must take no lock of the
// log. The log may be closed when it returns.
func (l *Log) unlockedIO(h appendlock.Holder, do func()) {
	l.appendMu.HoldLocked(h)
	l.appendMu.UnlockAndWrite(do)
	l.appendMu.Lock()
	l.releaseLocked(h)
}

// releaseLocked lets appends in again. A log that has failed meanwhile can now give back its write buffer.
func (l *Log) releaseLocked(h appendlock.Holder) {
	l.appendMu.AssertHeld()
	l.appendMu.ReleaseLocked(h)
	if l.life.latched() != nil {
		l.o.Workers.requestMemoryIfAwaited()
	}
}
