// Package memory is the one account of the memory that clients make a broker hold.
//
// A request has a Claim, to which it charges memory before it allocates it. If the account is
// full, the request waits. State that outlives requests is charged to a Share, which never waits
// and refuses what does not fit.
//
// # No deadlock
//
// A request asks for more while it holds some: for its bytes, then for their decoded form, then
// for the response. So all holders could wait for each other. To prevent that, one claim at a time
// may overdraw the account, and the oldest one that waits is the next. It never waits again, so it
// ends. The account therefore holds at most its limit and one request, and a request that is larger
// than the limit is served too.
//
// The owner of the account watches Waited, and ends the claims that do not end by themselves.
package memory

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Account is safe for concurrent use. It takes no lock while there is room.
type Account struct {
	max int64 // set by NewAccount

	used    atomic.Int64 // without the overdraft
	tickets atomic.Int64 // the last Claim.ticket
	waiting atomic.Int64 // len(waiters); raised before a waiter looks at used for the last time
	lacking atomic.Int64 // the sum of the bytes of waiters

	mu sync.Mutex // leaf
	// Guarded by mu.
	waiters   []*waiter // by ticket
	debtor    *Claim    // the claim that may overdraw, or nil
	overdraft int64     // what debtor holds beside used
}

// waiter is a claim that waits for bytes.
type waiter struct {
	claim   *Claim
	bytes   int64
	since   time.Time
	granted chan struct{}
}

// NewAccount returns an account with a limit in bytes.
func NewAccount(max int) *Account { return &Account{max: int64(max)} }

// Max returns the limit.
func (a *Account) Max() int { return int(a.max) }

// Used returns the bytes that are charged.
func (a *Account) Used() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return int(a.used.Load() + a.overdraft)
}

// Room returns the bytes that can be charged without waiting.
func (a *Account) Room() int {
	if a.Scarce() {
		return 0
	}
	return int(max(a.max-a.used.Load(), 0))
}

// Scarce reports whether a claim waits.
func (a *Account) Scarce() bool { return a.waiting.Load() > 0 }

// Lacking returns the bytes for which claims wait.
func (a *Account) Lacking() int { return int(a.lacking.Load()) }

// Waited returns how long the longest current wait has lasted.
func (a *Account) Waited() (longest time.Duration) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.waiters {
		longest = max(longest, now.Sub(w.since))
	}
	return longest
}

// fit charges bytes if they are within the limit, and reports whether they were.
func (a *Account) fit(bytes int64) bool {
	for {
		used := a.used.Load()
		if used+bytes > a.max {
			return false
		}
		if a.used.CompareAndSwap(used, used+bytes) {
			return true
		}
	}
}

// await charges bytes to a claim when they fit, or when the claim may overdraw.
func (a *Account) await(ctx context.Context, c *Claim, bytes int64) error {
	w := &waiter{claim: c, bytes: bytes, since: time.Now(), granted: make(chan struct{})}
	a.mu.Lock()
	at, _ := slices.BinarySearchFunc(a.waiters, c.ticket, func(w *waiter, ticket int64) int { return cmp.Compare(w.claim.ticket, ticket) })
	a.waiters = slices.Insert(a.waiters, at, w)
	a.waiting.Add(1)
	a.lacking.Add(bytes)
	a.grantLocked()
	a.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at = slices.Index(a.waiters, w); at < 0 { // granted meanwhile
		return nil
	}
	a.waiters = slices.Delete(a.waiters, at, at+1)
	a.waiting.Add(-1)
	a.lacking.Add(-bytes)
	return ctx.Err()
}

// grantLocked serves the waiters that can be served, the oldest first.
func (a *Account) grantLocked() {
	if a.debtor != nil && (a.overdraft == 0 || a.fit(a.overdraft)) {
		a.debtor, a.overdraft = nil, 0
	}
	a.waiters = slices.DeleteFunc(a.waiters, func(w *waiter) bool {
		if !a.fit(w.bytes) {
			if a.debtor != nil && a.debtor != w.claim {
				return false
			}
			a.debtor, w.claim.overdrew = w.claim, true
			a.overdraft += w.bytes
		}
		a.lacking.Add(-w.bytes)
		close(w.granted)
		return true
	})
	a.waiting.Store(int64(len(a.waiters)))
}

// release gives bytes back. debtor is the claim that held them if it has ever overdrawn, or nil.
func (a *Account) release(bytes int64, debtor *Claim) {
	if debtor == nil {
		if a.used.Add(-bytes); !a.Scarce() {
			return
		}
		bytes = 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if debtor != nil && debtor == a.debtor {
		repaid := min(bytes, a.overdraft)
		a.overdraft -= repaid
		bytes -= repaid
	}
	a.used.Add(-bytes)
	a.grantLocked()
}
