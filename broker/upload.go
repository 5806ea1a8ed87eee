package broker

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/oncelog/oncelog/broker/internal/spool"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// upload is the frame of a request while it arrives.
type upload struct {
	request *request
	reader  *bufio.Reader
	size    int
	have    int       // bytes that have arrived
	retry   time.Time // before which the frame stays in memory
}

// These are the reasons for which a frame has held its memory for too long. They are never errors of a connection.
var (
	errSlow    = errors.New("broker: a request arrives slowly")
	errCramped = errors.New("broker: a request waits for more memory")
)

// readFrame reads a frame into q.frame.
func (q *request) readFrame(r *bufio.Reader, size int) error {
	c := q.conn
	defer c.receiving.end()
	u := upload{request: q, reader: r, size: size}
	for q.frame == nil || u.have < size {
		err := u.grow()
		if err == nil {
			err = u.fill()
		}
		if err == errSlow || err == errCramped {
			err = u.moveToSpool(err == errSlow)
		}
		if err != nil {
			return err
		}
	}
	c.latest, c.largest = size, max(c.largest, size)
	return nil
}

// grow makes room in the frame for more bytes. Frames that hold memory while they wait for more could fill the account,
// and would then advance one at a time. So such a wait ends with errCramped after the grace.
func (u *upload) grow() error {
	q, c := u.request, u.request.conn
	if q.frame != nil && u.have < len(q.frame.B) {
		return nil
	}
	c.receiving.end() // a wait for memory is not the client's delay
	size := nextFrameSize(u.size, max(u.have, c.largest))
	memory := &q.call.memory
	if !memory.claim.Charged() || time.Now().Before(u.retry) {
		return q.growFrame(size)
	}
	err := memory.takeWithin(frameWeight(size), c.broker.grace(&c.receiving, time.Now()))
	if errors.Is(err, context.DeadlineExceeded) {
		return errCramped
	}
	if err == nil {
		q.replaceFrame(size)
	}
	return err
}

// fill reads until the frame has no room left.
func (u *upload) fill() error {
	q, c := u.request, u.request.conn
	room := q.frame.B[u.have:]
	if u.reader.Buffered() < len(room) {
		if q.call.memory.claim.Charged() {
			return u.fillCharged()
		}
		if err := c.readWithin(c.idleMax()); err != nil {
			return err
		}
	}
	n, err := io.ReadFull(u.reader, room)
	u.have += n
	return err
}

// fillCharged is fill for a frame that holds memory of the account. It returns errSlow if others may need that memory.
func (u *upload) fillCharged() error {
	c, frame := u.request.conn, u.request.frame.B
	idle := time.Now().Add(c.idleMax())
	for stepEnd, paceEnd := u.have, u.have; u.have < len(frame); {
		now := time.Now()
		if u.have >= stepEnd {
			c.receiving.step(now)
			stepEnd = u.have + frameStep
		}
		if u.have >= paceEnd {
			if err := c.readWithin(c.broker.grace(&c.receiving, now)); err != nil {
				return err
			}
			paceEnd = u.have + paceBytes
		}
		n, err := io.ReadAtLeast(u.reader, frame[u.have:], min(len(frame), stepEnd)-u.have)
		u.have += n
		if err == nil {
			continue
		}
		now = time.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) || now.After(idle) {
			return err
		}
		if c.broker.shortOfMemory() && !now.Before(u.retry) {
			return errSlow
		}
		paceEnd = u.have
	}
	// The short deadline must not end a later read. If the connection has ended, that read reports it.
	_ = c.readWithin(c.idleMax())
	return nil
}

// returnFactor is how many times larger than usual an incomplete frame is when it returns from the spool, so that it
// seldom has to go there again.
const returnFactor = 8

// moveToSpool moves the frame to the spool, and brings it back when it has memory again. If the client is slow, the rest
// of the frame is received there. Otherwise the client has to wait, because the broker is what is slow. If the spool
// fails, moveToSpool returns nil with an incomplete frame in memory.
func (u *upload) moveToSpool(slow bool) (err error) {
	q, c := u.request, u.request.conn
	c.spoolsRequest.Store(true)
	defer c.spoolsRequest.Store(false)
	queue := c.broker.spool.Queue()
	defer queue.Close()
	if _, err := queue.Write(q.frame.B[:u.have]); err != nil {
		u.retry = c.spoolFailed(err)
		return nil
	}
	q.dropFrame()
	began := time.Now()
	var refused []byte
	if slow {
		buffer := bufpool.Get(spool.BlockBytes) // It takes the place of the free bytes of the request.
		defer bufpool.Put(buffer)
		if refused, err = u.receiveInto(&queue, buffer.B); err != nil {
			return err
		}
	}
	if err := u.regainFrame(time.Since(began)); err != nil {
		return err
	}
	pos := 0
	for !queue.Empty() {
		n, err := queue.Next(q.frame.B[pos:])
		if err != nil {
			return err
		}
		pos += n
	}
	copy(q.frame.B[pos:], refused)
	return nil
}

// regainFrame gets the memory for a frame that has been in the spool for some time. Slow uploads are older than all other
// requests, and many may be complete at once. So they queue for memory one at a time, and as new requests. Otherwise a
// fast client would wait until all of them are stored.
func (u *upload) regainFrame(spooled time.Duration) error {
	q, b := u.request, u.request.conn.broker
	if u.have == u.size {
		b.spoolIntake.AddBacklog(u.size)
		defer b.spoolIntake.AddBacklog(-u.size)
	}
	if spooled > holdMax {
		select {
		case b.spoolExit <- struct{}{}:
		case <-q.call.memory.ctx.Done():
			return q.call.memory.ctx.Err()
		}
		defer func() { <-b.spoolExit }()
		q.call.memory.claim.Renew()
	}
	return q.growFrame(nextFrameSize(u.size, min(returnFactor*u.have, u.size)))
}

// receiveInto appends the rest of the frame to a queue. If the spool fails, it stops, and returns the bytes that have
// arrived and are not in the queue.
//
// The last paceBytes need no turn at the intake. That is all of the usual request, which therefore never waits there.
func (u *upload) receiveInto(queue *spool.Queue, buffer []byte) (refused []byte, err error) {
	c := u.request.conn
	defer c.receiving.end()
	if err := c.readWithin(c.idleMax()); err != nil {
		return nil, err
	}
	turn := c.broker.spoolIntake.NewTurn()
	for stepEnd := u.have; u.have < u.size; {
		if u.have >= stepEnd {
			c.receiving.step(time.Now())
			stepEnd = u.have + frameStep
		}
		part := buffer[:min(len(buffer)-u.have%spool.BlockBytes, u.size-u.have)]
		if _, err := io.ReadFull(u.reader, part); err != nil {
			return nil, err
		}
		u.have += len(part)
		if lacking := u.size - u.have; lacking > paceBytes && !turn.TryBegin() {
			c.receiving.end() // This wait is not the client's delay.
			if err := turn.Begin(c.ctx, lacking); err != nil {
				return nil, err
			}
			stepEnd = u.have
		}
		n, err := queue.Write(part)
		turn.End()
		if err != nil {
			u.retry = c.spoolFailed(err)
			return part[n:], nil
		}
	}
	return nil, nil
}
