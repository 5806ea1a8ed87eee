package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// pipeBytes is the largest pipe that Linux gives to any user by default. A pipe counts pieces and
	// not bytes, so it holds several times as much of a bulk transfer.
	pipeBytes = 1 << 20
	// chunksInFlight is more than the pieces that such a pipe holds.
	chunksInFlight = 512
)

// chunk is what one read has moved into the pipe.
type chunk struct {
	size int64
	due  time.Time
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
	nearSocket, nearErr := near.(*net.TCPConn).SyscallConn()
	farSocket, farErr := far.(*net.TCPConn).SyscallConn()
	if nearErr != nil || farErr != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { defer cancel(); forward(ctx, farSocket, nearSocket, delay) }()
	go func() { defer cancel(); forward(ctx, nearSocket, farSocket, delay) }()
	<-ctx.Done()
	// Close waits for a read, which may wait for room in its pipe until the write on the other socket ends.
	_ = errors.Join(near.SetDeadline(time.Now()), far.SetDeadline(time.Now())) // Both are still open.
}

// forward writes what it reads after the delay. It goes on reading while earlier bytes wait. They wait
// in a pipe and are never copied, because the model shares the processors with what it measures.
func forward(ctx context.Context, to, from syscall.RawConn, delay time.Duration) {
	pipe, err := newPipe()
	if err != nil {
		log.Printf("the model of the network drops a connection: %v", err)
		return
	}
	defer unix.Close(pipe[0]) // It ends a read that waits for room in the pipe.
	inFlight := make(chan chunk, chunksInFlight)
	go func() {
		defer close(inFlight)
		defer unix.Close(pipe[1])
		for {
			size, err := splice(from.Read, func(socket int) (int, int) { return socket, pipe[1] }, pipeBytes)
			if err != nil {
				return
			}
			select {
			case inFlight <- chunk{size, time.Now().Add(delay)}:
			case <-ctx.Done():
				return
			}
		}
	}()
	for c := range inFlight {
		SleepUntil(c.due)
		for left := c.size; left > 0; {
			size, err := splice(to.Write, func(socket int) (int, int) { return pipe[0], socket }, int(left))
			if err != nil {
				return
			}
			left -= size
		}
	}
}

// newPipe returns the ends of a blocking pipe of pipeBytes, for reading and for writing.
func newPipe() (pipe [2]int, err error) {
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return pipe, fmt.Errorf("create a pipe: %w", err)
	}
	if _, err := unix.FcntlInt(uintptr(pipe[1]), unix.F_SETPIPE_SZ, pipeBytes); err != nil {
		err = fmt.Errorf("enlarge a pipe: %w; raise fs.pipe-max-size and fs.pipe-user-pages-soft, or run as root", err)
		return pipe, errors.Join(err, unix.Close(pipe[0]), unix.Close(pipe[1]))
	}
	return pipe, nil
}

// splice moves up to so many bytes between a socket and a pipe, once the socket is ready. whenReady is the
// socket's Read or Write, and ends returns the source and the target.
func splice(whenReady func(func(uintptr) bool) error, ends func(socket int) (from, to int), most int) (size int64, err error) {
	closed := whenReady(func(socket uintptr) bool {
		from, to := ends(int(socket))
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			size, err = unix.Splice(from, nil, to, nil, most, 0)
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	if err = errors.Join(closed, err); err == nil && size == 0 {
		err = io.EOF
	}
	return size, err
}
