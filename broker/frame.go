package broker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request is a frame: its size as int32, the header, and the body.
//
//	api key:int16 | version:int16 | correlation id:int32 | client id: nullable string | [tags] | body
//
// A response has a smaller header:
//
//	correlation id:int32 | [tags] | body
//
// The tags are there in flexible versions, except in responses to ApiVersions.

// errMalformed is returned for bytes that are no request of Kafka's protocol.
var errMalformed = errors.New("broker: malformed request")

// frameStep is how much memory a frame gets before more of it has arrived. A client that
// announces more than it sends costs no more than twice of what it sent.
const frameStep = 64 << 10

// readFrame reads one frame without its size into c.frame, which it grows if necessary.
func (c *conn) readFrame(r *bufio.Reader, sizeMax int) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := int(int32(binary.BigEndian.Uint32(head[:])))
	if size < 0 || size > sizeMax {
		return fmt.Errorf("%w: its size is %d, at most %d is possible", errMalformed, size, sizeMax)
	}
	c.frame = c.frame[:0]
	for len(c.frame) < size {
		if len(c.frame) == cap(c.frame) {
			if err := c.growFrame(size); err != nil {
				return err
			}
		}
		c.progress.mark()
		part := c.frame[len(c.frame):min(size, cap(c.frame), len(c.frame)+frameStep)]
		n, err := io.ReadFull(r, part)
		if c.frame = c.frame[:len(c.frame)+n]; err != nil {
			return fmt.Errorf("%w: %d of %d bytes: %w", errMalformed, len(c.frame), size, err)
		}
	}
	return nil
}

// growFrame doubles the memory of a frame, up to its size.
func (c *conn) growFrame(size int) error {
	next := min(size, max(frameStep, 2*cap(c.frame)))
	if next > keptBytes {
		if err := c.broker.memory.await(c, next); err != nil {
			return err
		}
	}
	before := c.frame
	c.frame = append(make([]byte, 0, next), before...)
	c.releaseFrame(before)
	return nil
}

// trimFrame frees the memory of a very large frame after its request, unless requests of about that
// size keep coming and the broker has memory to spare.
func (c *conn) trimFrame() {
	if cap(c.frame) <= busyBytes {
		return
	}
	if len(c.frame) > cap(c.frame)/4 {
		c.filled = time.Now()
	}
	if time.Since(c.filled) > busyMax || c.broker.memory.isScarce() {
		c.dropFrame()
	}
}

// dropFrame frees the memory of the last frame, if it is large.
func (c *conn) dropFrame() {
	if cap(c.frame) > keptBytes {
		c.releaseFrame(c.frame)
		c.frame = nil
	}
}

// releaseFrame gives the memory of a large frame back.
func (c *conn) releaseFrame(frame []byte) {
	if cap(frame) > keptBytes {
		c.broker.memory.release(c, cap(frame))
	}
}

// header is the header of a request.
type header struct {
	key, version int16
	correlation  int32
	clientID     string
}

// headerBytes is the size of a header without client id and tags.
const headerBytes = 8

// readHeader decodes the header up to the client id, and returns what follows.
func readHeader(frame []byte) (h header, rest []byte, err error) {
	if len(frame) < headerBytes+2 {
		return h, nil, fmt.Errorf("%w: %d bytes are too few", errMalformed, len(frame))
	}
	h.key, h.version = int16(binary.BigEndian.Uint16(frame)), int16(binary.BigEndian.Uint16(frame[2:]))
	h.correlation = int32(binary.BigEndian.Uint32(frame[4:]))
	length := int(int16(binary.BigEndian.Uint16(frame[headerBytes:])))
	rest = frame[headerBytes+2:]
	if length = max(length, 0); length > len(rest) {
		return h, nil, fmt.Errorf("%w: the client id is longer than the request", errMalformed)
	}
	h.clientID = string(rest[:length])
	return h, rest[length:], nil
}

// skipTags returns what follows the tagged fields.
func skipTags(b []byte) ([]byte, error) {
	count, n := binary.Uvarint(b)
	for b = b[max(n, 0):]; n > 0 && count > 0; count-- {
		if _, n = binary.Uvarint(b); n <= 0 {
			break
		}
		b = b[n:]
		var size uint64
		if size, n = binary.Uvarint(b); n <= 0 || size > uint64(len(b)-n) {
			n = 0
			break
		}
		b = b[n+int(size):]
	}
	if n <= 0 {
		return nil, fmt.Errorf("%w: the tags of the header end too early", errMalformed)
	}
	return b, nil
}

// readRequest decodes the body of a request. Its byte slices alias the body.
func readRequest(h header, body []byte) (kmsg.Request, error) {
	req := kmsg.RequestForKey(h.key)
	req.SetVersion(h.version)
	if req.IsFlexible() {
		var err error
		if body, err = skipTags(body); err != nil {
			return nil, err
		}
	}
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("%w: %s version %d: %w", errMalformed, kmsg.NameForKey(h.key), h.version, err)
	}
	return req, nil
}

// apiVersionsKey is the API whose responses have no tags in their header, so that a client
// can read them before it knows the versions of the broker.
const apiVersionsKey = 18

// appendResponse appends a frame with a response.
func appendResponse(dst []byte, h header, resp kmsg.Response) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.correlation))
	if resp.IsFlexible() && h.key != apiVersionsKey {
		dst = append(dst, 0)
	}
	dst = resp.AppendTo(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}
