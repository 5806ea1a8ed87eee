package quota

import (
	"cmp"
	"slices"
	"time"
)

// Ticket is the place of one connection in the line of the fetches that share a budget. A fetch calls
// [Meter.Reserve] before it reads, and [Meter.Take] before it sends what it has read. If either throttles it, the
// ticket keeps its place for the connection's next fetch. Whenever the budget has no debt, the first ticket leaves
// the line, and its bytes are charged. So the debt stays near one response, however many fetches there are.
//
// The size of a batch is known only after the read, so a fetch may have read more than it reserved. If it then
// finds a debt, it sends nothing. A share fetch gives its records back, which does not count as a delivery.
//
// The zero value has no place. The meter's lock guards a ticket.
type Ticket struct {
	account *account // nil: it has no place and no reservation
	number  uint64   // orders the line
	waits   bool     // it is in the line; otherwise its bytes are reserved
	waited  bool     // it was throttled since it last took bytes
	charged float64  // for the reservation; less than bytes if the debt has reached its limit

	bytes   float64 // that the next fetch is expected to take
	portion float64 // the latest result of Reserve
}

// Reserve reserves the bytes of a fetch, and returns how many it should read at most. If the fetch must wait for
// its turn, Reserve returns a throttle time instead.
func (m *Meter) Reserve(t *Ticket, b Budget, now time.Time) (portion float64, throttle time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.accountLocked(b, now)
	if t.account != a {
		t.leave(now)
		a.enter(t)
	}
	if t.waits {
		t.waited = true
		return 0, m.throttleLocked(b, a, a.timeUntilTurn(t), now)
	}
	if t.portion = a.turn(); len(a.line) == 0 && a.credit+t.charged >= 0 {
		t.portion = max(a.credit+t.charged, a.terms.first*a.limit)
	}
	return t.portion, 0
}

// Take charges the bytes that a fetch has read, in place of its reservation, and returns 0. If they are not reserved
// and the budget has a debt, it returns a throttle time, and the fetch must not send them. The ticket then waits
// for that many bytes, so a batch of any size gets its turn.
func (m *Meter) Take(t *Ticket, b Budget, bytes float64, now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.accountLocked(b, now)
	if t.account != a || t.waits {
		t.leave(now)
	}
	reserved := t.account != nil
	allowed := bytes == 0 || reserved && bytes <= t.bytes || a.credit+t.charged >= 0
	if t.cancel(); bytes > t.portion { // one large batch
		t.bytes = bytes
	} else {
		t.bytes = min(2*bytes, a.turn())
	}
	switch t.waited = !allowed; {
	case allowed:
		a.use(bytes)
		a.serveLine()
		return 0
	case reserved: // it keeps its number
		a.insert(t)
	default:
		a.enter(t)
	}
	return m.throttleLocked(b, a, a.timeUntilTurn(t), now)
}

// Postpone frees the reservation of a fetch that goes on to wait for records. A fetch that had to wait for its turn
// keeps it, or a consumer that always waits, for its minimum size or for the bucket, would never get records.
func (m *Meter) Postpone(t *Ticket, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !t.waited {
		t.leave(now)
	}
}

// Leave gives up the place or the reservation of a ticket whose connection has ended.
func (m *Meter) Leave(t *Ticket, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.leave(now)
}

func (t *Ticket) leave(now time.Time) {
	if a := t.account; a != nil {
		a.settle(a.limit, now)
		t.cancel()
	}
}

// cancel takes a ticket out of the line, or refunds its reservation.
func (t *Ticket) cancel() {
	switch a := t.account; {
	case t.waits:
		at := a.placeOf(t)
		a.line, a.awaited = slices.Delete(a.line, at, at+1), a.awaited-t.bytes
	case a != nil:
		a.credit += t.charged
	}
	t.account, t.waits, t.charged = nil, false, 0
}

// turn returns the bytes that one fetch gets while others wait.
func (a *account) turn() float64 { return a.terms.first * a.limit / 4 }

// enter puts a ticket at the end of the line.
func (a *account) enter(t *Ticket) {
	a.tickets++
	t.number = a.tickets
	a.insert(t)
}

func (a *account) insert(t *Ticket) {
	t.account, t.waits = a, true
	a.line, a.awaited = slices.Insert(a.line, a.placeOf(t), t), a.awaited+t.bytes
	a.serveLine()
}

func (a *account) placeOf(t *Ticket) int {
	at, _ := slices.BinarySearchFunc(a.line, t.number, func(t *Ticket, n uint64) int { return cmp.Compare(t.number, n) })
	return at
}

// serveLine reserves the bytes of the first tickets while there is no debt.
func (a *account) serveLine() {
	served := 0
	for ; served < len(a.line) && a.credit >= 0; served++ {
		t := a.line[served]
		t.waits, t.charged = false, min(t.bytes, a.credit+a.terms.debtMax*a.limit)
		a.credit, a.awaited = a.credit-t.charged, a.awaited-t.bytes
	}
	if a.line = slices.Delete(a.line, 0, served); len(a.line) == 0 {
		a.awaited = 0 // ends rounding errors
	}
}

// timeUntilTurn returns when a ticket in the line should ask again. That is at most one window after the present
// debt is repaid, because the tickets before it may leave or take less.
func (a *account) timeUntilTurn(t *Ticket) time.Duration {
	if a.line[0] == t {
		return a.timeUntil(0)
	}
	return a.timeUntil(min(max(a.awaited-t.bytes, 0), a.terms.first*a.limit))
}
