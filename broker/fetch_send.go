package broker

import (
	"errors"
	"net"

	"github.com/oncelog/oncelog"
)

// sendFileMin is the size from which the records of a partition go from their file to the socket.
// That spares their copy, and takes two system calls of its own.
const sendFileMin = 192 << 10

// largeRecords is the source of more than copiedMax bytes of records in a frame.
type largeRecords struct {
	*oncelog.Fetched
	from int // the first of its bytes that the frame has
}

// writeFetch writes the frame of a response to Fetch or ShareFetch. A node of a cluster writes the last
// byte only if the records were intact while the kernel copied them: when it opens its store again, it
// cuts the segments and writes them anew.
func (c *conn) writeFetch(frame net.Buffers, large []largeRecords, r interface{ intact() error }) error {
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	defer c.endMessage()
	var last net.Buffers
	if c.broker.cluster != nil && len(large) > 0 {
		end := &frame[len(frame)-1]
		*end, last = (*end)[:len(*end)-1], net.Buffers{(*end)[len(*end)-1:]}
	}
	written := 0 // pieces of frame
	for i, f := range large {
		if records := 2*i + 1; len(frame[records]) >= sendFileMin && f.CanSendFile() { // encode puts fields before each
			if err := c.writeParts(frame[written:records]); err != nil {
				return err
			}
			sent, err := c.sendParts(f, len(frame[records]))
			if err != nil && !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
			frame[records], written = frame[records][sent:], records
		}
	}
	if err := c.writeParts(frame[written:]); err != nil || last == nil {
		return err
	}
	if err := r.intact(); err != nil {
		return err
	}
	return c.writeParts(last)
}

// sendParts sends n bytes of records in parts, as writeParts does.
func (c *conn) sendParts(f largeRecords, n int) (sent int, err error) {
	for err == nil && sent < n {
		var part int
		if part, err = c.beginPart(); err == nil {
			part, err = c.sendPart(f, sent, min(part, n-sent))
			sent += part
			c.broker.sent.Add(int64(part))
		}
	}
	return sent, err
}

// sendPart sends n bytes of records from a position on. It returns errors.ErrUnsupported if the rest goes to the spool.
func (c *conn) sendPart(f largeRecords, pos, n int) (sent int, err error) {
	for err == nil && sent < n {
		if c.out.spooling.Load() {
			return sent, errors.ErrUnsupported
		}
		var more int
		more, err = f.SendFile(c.socket, f.from+pos+sent, n-sent)
		sent += more
		err = c.out.afterWrite(int64(more), err)
	}
	return sent, err
}
