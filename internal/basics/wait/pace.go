package wait

import (
	"sync/atomic"
	"time"
)

const (
	// slow is from how long on a flush is worth another goroutine, which costs some 40 µs.
	slow = 2 * time.Millisecond
	// current is how long a flush says something about the next one.
	current = time.Second
)

// Pace remembers how fast a device was lately. The zero value knows nothing of it.
type Pace struct {
	fast atomic.Int64 // when the last flush ended, in ns, if it was fast; else 0
}

// Flushed notes a flush that began at a time and has ended.
func (p *Pace) Flushed(began time.Time) {
	end := time.Now()
	if end.Sub(began) >= slow {
		end = time.Unix(0, 0)
	}
	p.fast.Store(end.UnixNano())
}

// IsFast reports whether a flush was fast less than a second ago.
func (p *Pace) IsFast() bool {
	ago := time.Duration(time.Now().UnixNano() - p.fast.Load())
	return 0 <= ago && ago < current
}
