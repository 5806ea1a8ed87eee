package clusterchaos

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// line is the link between two sites. The zero value joins no nodes.
type line struct {
	siteOf  func(node int) int
	latency atomic.Int64 // in each direction, in ns
	rate    atomic.Int64 // of each connection, in bytes per second; 0: no limit
}

func (l *line) joins(link [2]int) bool {
	return l.siteOf != nil && l.siteOf(link[0]) != l.siteOf(link[1])
}

// writesInFlight is how many writes of 32 KiB a connection holds. That is the default send buffer of Linux.
const writesInFlight = 128

// delayed is a connection whose writes, and its end, arrive after the latency of a line.
type delayed struct {
	net.Conn
	line   *line
	pieces chan piece
}

type piece struct {
	bytes []byte
	due   time.Time
}

func (l *line) delay(c net.Conn, work *sync.WaitGroup) net.Conn {
	d := &delayed{c, l, make(chan piece, writesInFlight)}
	work.Go(func() { // ends with Close
		defer c.Close()
		for p := range d.pieces {
			time.Sleep(time.Until(p.due))
			if _, err := c.Write(p.bytes); err != nil {
				_ = c.Close() // The other direction then ends the connection.
			}
		}
	})
	return d
}

func (d *delayed) Write(b []byte) (int, error) {
	if rate := d.line.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(rate))
	}
	d.pieces <- piece{bytes.Clone(b), time.Now().Add(time.Duration(d.line.latency.Load()))}
	return len(b), nil
}

func (d *delayed) Close() error {
	close(d.pieces)
	return nil
}
