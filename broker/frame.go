package broker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/weight"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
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

// Sizes of the parts of a frame.
const (
	frameFirst = 8 << 10  // memory that a frame gets before any of it has arrived
	frameStep  = 64 << 10 // a client that transfers so much has made progress
	frameLarge = 16 << 20 // from this size on, a frame no longer doubles; see nextFrameSize

	frameReusing = 2 << 20 // from this size on, a frame may get a larger buffer; see getFrame
)

// readSize reads the size of a frame. It returns the key of its API too, or -1 if it has none.
func (c *conn) readSize(r *bufio.Reader) (size int, key int16, err error) {
	head, err := r.Peek(4)
	if err != nil {
		return 0, 0, err
	}
	sizeMax := c.broker.options.RequestBytesMax
	if c.login.needed {
		sizeMax = min(sizeMax, loginBytesMax)
	}
	if size = int(int32(binary.BigEndian.Uint32(head))); size < 0 || size > sizeMax {
		return 0, 0, fmt.Errorf("%w: its size is %d, at most %d is possible", errMalformed, size, sizeMax)
	}
	if _, err = r.Discard(4); err != nil || size < 2 {
		return size, -1, err
	}
	if head, err = r.Peek(2); err != nil {
		return 0, 0, err
	}
	return size, int16(binary.BigEndian.Uint16(head)), nil
}

// nextFrameSize returns the memory for a frame of a size, if the client has sent so many bytes of this request or
// an earlier one. A client that announces more than it sends gets twice of what it has sent. A large frame gets its
// whole size after a sixteenth, because the last doubling would hold the frame nearly twice.
func nextFrameSize(size, sent int) int {
	next := max(frameFirst, 2*sent)
	if next >= frameLarge && next >= size/8 {
		return size
	}
	return min(size, next)
}

// frameWeight returns the most that a buffer of the pool takes for a frame.
func frameWeight(size int) int { return size + size/4 }

// growFrame replaces the frame by a larger one that begins with its bytes.
func (q *request) growFrame(size int) error {
	if err := q.call.memory.Take(frameWeight(size)); err != nil {
		return err
	}
	q.replaceFrame(size)
	return nil
}

// replaceFrame is growFrame for a frame that is charged already.
func (q *request) replaceFrame(size int) {
	larger := q.getFrame(size)
	if q.frame != nil {
		copy(larger.B, q.frame.B)
	}
	q.dropFrame()
	q.frame = larger
}

// getFrame returns a buffer for a frame that is charged already. A large frame takes a larger buffer that is idle, if
// it can pay for that at once. Otherwise the pool would keep buffers of every size, which together take far more than
// the account. Near the memory limit, that would make the garbage collector run all the time.
func (q *request) getFrame(size int) *bufpool.Buffer {
	if size < frameReusing {
		return bufpool.Get(size)
	}
	memory := &q.call.memory
	frame := bufpool.GetWithin(size, frameWeight(size)+memory.account.Room())
	if memory.tryTake(surplus(frame)) {
		return frame
	}
	bufpool.Put(frame) // Another request has taken the room.
	return bufpool.Get(size)
}

// surplus returns what getFrame charges for a frame in addition to its frameWeight.
func surplus(frame *bufpool.Buffer) int {
	if len(frame.B) < frameReusing {
		return 0
	}
	return max(cap(frame.B)-frameWeight(len(frame.B)), 0)
}

// dropFrame releases the frame, if there is one. A connection keeps no buffer between requests.
func (q *request) dropFrame() {
	if q.frame == nil {
		return
	}
	charged := frameWeight(len(q.frame.B)) + surplus(q.frame)
	if q.call.ctx.Err() == nil { // otherwise a write to a slow device may still use it
		bufpool.Put(q.frame)
	}
	q.frame = nil
	q.call.memory.claim.Release(charged) // This is last, so that the next request can reuse or collect the frame.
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

// decode charges the request for what it takes decoded and answered, and decodes it. Its byte
// slices alias the body.
func (q *request) decode(layout *weight.Layout, body []byte) (_ kmsg.Request, err error) {
	h := q.header
	malformed := func(err error) error {
		return fmt.Errorf("%w: %s version %d: %w", errMalformed, kmsg.NameForKey(h.key), h.version, err)
	}
	req := kmsg.RequestForKey(h.key)
	req.SetVersion(h.version)
	if req.IsFlexible() {
		if body, err = skipTags(body); err != nil {
			return nil, err
		}
	}
	w, err := layout.Weigh(body)
	if err != nil {
		return nil, malformed(err)
	}
	if w.Fields > int64(q.call.memory.weightMax) {
		return nil, q.call.memory.tooHeavy()
	}
	q.call.memory.fields = int(w.Fields)
	bytes := requestBytes + len(h.clientID) + q.call.memory.fields
	if h.key != produceKey { // other handlers copy the bytes, and put them into a record
		bytes += 2 * int(w.Blobs)
	}
	if err := q.call.memory.Take(bytes); err != nil {
		return nil, err
	}
	if err := req.ReadFrom(body); err != nil {
		return nil, malformed(err)
	}
	return req, nil
}

// apiVersionsKey is the API whose responses have no tags in their header, so that a client
// can read them before it knows the versions of the broker.
const apiVersionsKey = 18

// appendResponse appends a frame with a response. It returns nil if appendBody does.
func appendResponse(dst []byte, h header, resp kmsg.Response) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.correlation))
	if resp.IsFlexible() && h.key != apiVersionsKey {
		dst = append(dst, 0)
	}
	if dst = appendBody(dst, resp); dst != nil {
		binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	}
	return dst
}

// appendBody appends a response without its header. It shortens error messages that are too long for the protocol,
// and returns nil if another field is.
func appendBody(dst []byte, resp kmsg.Response) []byte {
	if body := resp.AppendTo(dst); body != nil {
		return body
	}
	eachCode(resp, func(_ *int16, text **string) {
		if text != nil && *text != nil {
			*text = shortened(**text)
		}
	})
	return resp.AppendTo(dst)
}

// errUnencodable returns the error that ends a connection if a message cannot be encoded. No part of a name or of a
// value may stand in for the whole.
func errUnencodable(key int16) error {
	return fmt.Errorf("%w: %s would have to send a name or a value of more than 32767 bytes, which Kafka's "+
		"protocol cannot carry; shorten it", errHangUp, kmsg.NameForKey(key))
}
