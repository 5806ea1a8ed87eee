package raftlog

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// Share counts the users of a pooled buffer with the data of entries: the log, the keeper of the
// store, and messages on their way. A nil Share stands for memory of the garbage collector.
type Share struct {
	buffer *bufpool.Buffer
	users  atomic.Int32
}

// NewShare returns a share with the caller as its only user.
func NewShare(b *bufpool.Buffer) *Share {
	s := &Share{buffer: b}
	s.users.Store(1)
	return s
}

// Hold adds a user, and returns s. The caller must be a user, or exclude the release by another.
func (s *Share) Hold() *Share {
	if s != nil {
		s.users.Add(1)
	}
	return s
}

// Release removes a user. The last one returns the buffer to its pool.
func (s *Share) Release() {
	if s == nil {
		return
	}
	left := s.users.Add(-1)
	invariant.Check(left >= 0, "a buffer of entries was released twice")
	if left == 0 {
		if invariant.Enabled { // a late user then fails a checksum
			clear(s.buffer.B)
		}
		bufpool.Put(s.buffer)
	}
}

// Shares is a list of shares that one user holds.
type Shares []*Share

// Release releases all of them.
func (list Shares) Release() {
	for _, s := range list {
		s.Release()
	}
}
