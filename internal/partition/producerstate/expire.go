package producerstate

import "math"

// Expire removes the producers that were last seen olderThan ms ago or earlier, and
// verifications of that age. It returns the number of removed producers. It never removes
// a producer with an ongoing transaction. The cost is proportional to the number of
// expired producers. now is the log's clock in ms.
//
// If very many producers may have expired, call ExpireSome in a loop and release the lock
// in between.
func (t *Table) Expire(now, olderThan int64) int {
	return t.ExpireSome(now, olderThan, math.MaxInt)
}

// ExpireSome does the same as Expire for at most n producers and n verifications. If it
// returns n, there may be more.
func (t *Table) ExpireSome(now, olderThan int64, n int) int {
	t.guards.expire(now, olderThan, n)
	expired := t.expireList(&t.plain, now, olderThan, n)
	return expired + t.expireList(&t.transactional, now, olderThan, n-expired)
}

// expireList starts with the idlest entry. The list is in the order of use, which is the
// order of times unless the clock was set back. An entry that was seen in the future then
// counts as seen now, so that it does not stay for the length of the change and does not
// block the entries after it.
func (t *Table) expireList(l *list, now, olderThan int64, n int) int {
	expired := 0
	for looked := 0; l.head != 0 && looked < n; looked++ {
		e := t.entries.at(l.head)
		_, isRestored := e.restoredIdle()
		switch {
		case isRestored: // see ExpireRestored
			return expired
		case e.seen > now:
			e.seen = now
			t.touch(l.head)
		case now-e.seen >= olderThan:
			t.remove(l.head)
			expired++
		default:
			return expired
		}
	}
	return expired
}
