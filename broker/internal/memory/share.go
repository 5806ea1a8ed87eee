package memory

import "sync/atomic"

// Share is a part of an account for state that outlives requests. It has a limit of its own, so
// that such state leaves room for requests. It is safe for concurrent use, never waits, and can be
// used under any lock.
type Share struct {
	account *Account
	max     int64
	used    atomic.Int64
}

// Share returns a share with a limit in bytes. The shares of an account together must be smaller
// than the account.
func (a *Account) Share(max int) *Share { return &Share{account: a, max: int64(max)} }

// Max returns the limit.
func (s *Share) Max() int { return int(s.max) }

// Used returns the bytes that are charged.
func (s *Share) Used() int { return int(s.used.Load()) }

// TryTake charges bytes if they are within the limit of the share, and reports whether they were.
// It does not matter whether requests fill the account: the state comes from one of them, and the
// next ones wait.
func (s *Share) TryTake(bytes int) bool {
	for {
		used := s.used.Load()
		if bytes > 0 && used+int64(bytes) > s.max {
			return false
		}
		if s.used.CompareAndSwap(used, used+int64(bytes)) {
			s.account.used.Add(int64(bytes))
			return true
		}
	}
}

// Force charges bytes even beyond the limit. It is for state that cannot be refused, such as what
// was stored before.
func (s *Share) Force(bytes int) {
	s.used.Add(int64(bytes))
	s.account.used.Add(int64(bytes))
}

// Release gives bytes back.
func (s *Share) Release(bytes int) {
	s.used.Add(-int64(bytes))
	s.account.release(int64(bytes), nil)
}
