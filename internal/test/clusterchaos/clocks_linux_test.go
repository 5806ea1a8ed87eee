package clusterchaos

import (
	"errors"
	"io/fs"
	"os"
	"sync/atomic"
	"time"
)

const (
	largeSkew = 400 * 24 * time.Hour // far more than any retention
	smallSkew = 45 * time.Second     // more than the timeout of the transactions
	// jumpsMax limits the large steps of a run. Each one ages all records by a tenth of their retention,
	// as the manual says, so ten would rightly delete them.
	jumpsMax = 6
)

// clockFile returns the file that says by how much the clock of an embedded node is ahead.
func (s *site) clockFile(node int) string { return s.data(node) + ".clock" }

func (s *site) setClock(node int, skew time.Duration) {
	next := s.clockFile(node) + ".next"
	s.must(os.WriteFile(next, []byte(skew.String()), 0o644))
	s.must(os.Rename(next, s.clockFile(node)))
}

// followClock returns a clock that is ahead by what a file says. Without the file it is right.
func followClock(path string) (now func() time.Time, err error) {
	var skew atomic.Int64
	load := func() error {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		d, err := time.ParseDuration(string(text))
		skew.Store(int64(d))
		return err
	}
	go func() { // it ends with the process
		for range time.Tick(100 * time.Millisecond) {
			if err := load(); err != nil {
				panic(err)
			}
		}
	}()
	return func() time.Time { return time.Now().Add(time.Duration(skew.Load())).Round(0) }, load()
}

// leadWithClock sets the clock of a follower ahead (+1) or back (-1), and lets it lead for some rounds
// of retention. With wiped it first loses its disk, and with that all it knew of earlier times.
func (s *scene) leadWithClock(direction time.Duration, wiped bool) {
	if !s.library {
		s.skipped = "the clock of the command cannot be set; TestEmbedded plays it"
		return
	}
	skew := smallSkew
	if s.jumps++; s.jumps <= jumpsMax {
		skew = largeSkew
	}
	s.note("  the clock of node %d is ahead by %v", s.follower, direction*skew)
	s.setClock(s.follower, direction*skew)
	if wiped {
		s.wipe(s.follower, false)
	}
	s.lead(s.follower)
	s.survive()
	s.sleep(3 * time.Second)
	s.survive()
	s.setClock(s.follower, 0)
}
