package model

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	chunkBytes = 64 << 10
	// chunksInFlight bounds the memory of one direction, like a TCP window of up to 16 MiB.
	chunksInFlight = 256
)

var chunks = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// chunk is what one read returned.
type chunk struct {
	bytes *[chunkBytes]byte
	size  int
	due   time.Time
}

// Link is the model of a network link. It returns an address on loopback that forwards connections
// to target, and delays the bytes by half of the round trip in each direction. It sets no limit on
// the bandwidth. The link and its connections end with ctx.
func Link(ctx context.Context, target string, roundTrip time.Duration) (address string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() }) // It has nothing to flush.
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go connect(ctx, near, target, roundTrip/2)
		}
	}()
	return listener.Addr().String(), nil
}

// connect forwards one connection until either side ends it. The programs on both sides see a
// failure as a closed connection, and handle it as they would on a real network.
func connect(ctx context.Context, near net.Conn, target string, delay time.Duration) {
	defer near.Close()
	far, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { defer cancel(); forward(ctx, far, near, delay) }()
	go func() { defer cancel(); forward(ctx, near, far, delay) }()
	<-ctx.Done()
}

// forward writes what it reads after the delay. It goes on reading while earlier bytes wait.
func forward(ctx context.Context, to, from net.Conn, delay time.Duration) {
	inFlight := make(chan chunk, chunksInFlight)
	go func() {
		defer close(inFlight)
		for {
			bytes := chunks.Get().(*[chunkBytes]byte)
			size, err := from.Read(bytes[:])
			if err != nil {
				return
			}
			select {
			case inFlight <- chunk{bytes, size, time.Now().Add(delay)}:
			case <-ctx.Done():
				return
			}
		}
	}()
	for c := range inFlight {
		SleepUntil(c.due)
		if _, err := to.Write(c.bytes[:c.size]); err != nil {
			return
		}
		chunks.Put(c.bytes)
	}
}
