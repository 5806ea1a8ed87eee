// Package weight estimates the memory of messages of Kafka's protocol: that of a request before it
// is decoded, and that of a response before it is encoded. It works for every API that kmsg knows.
// Everything is safe for concurrent use, and allocates nothing in steady state.
package weight

import (
	"encoding/binary"
	"errors"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// What a request takes beside its decoded values, in bytes.
const (
	// Element is for each element of an array: the handler's lists and maps, an error with its
	// text, and the element of the response.
	Element = 640
	tag     = 400 // the map that keeps a tagged field
	tagByte = 32  // its content can be more tags
)

// Errors of Layout.Weigh.
var (
	ErrShort      = errors.New("it ends within a field")
	ErrLongString = errors.New("it has a string of more than 32767 bytes") // Kafka's limit
)

// Request is the memory that it takes to decode a request and to answer each of its elements.
type Request struct {
	Fields int64 // of its elements, strings and tags
	Blobs  int64 // the length of its byte arrays, which the decoder does not copy
}

// Layout describes the requests of one API in one version.
type Layout struct {
	root     field
	flexible bool
}

// LayoutOf returns the layout for an API that kmsg knows.
func LayoutOf(key, version int16) *Layout {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	return &Layout{field{kind: kindStruct, fields: prober{req}.fieldsOf(reflect.ValueOf(req).Elem())}, req.IsFlexible()}
}

// Weigh returns the weight of a request from its body. It takes time in proportion to the body.
func (l *Layout) Weigh(body []byte) (Request, error) {
	s := scale{rest: body, flexible: l.flexible}
	s.add(&l.root, 0)
	return s.Request, s.err
}

// scale passes over a request and adds up its weight.
type scale struct {
	Request
	rest     []byte
	flexible bool
	err      error
}

// add passes over one value, and returns its length if it is a string. names is the length of the
// strings of the enclosing structs: an answer or a record for a partition repeats its topic and
// its group.
func (s *scale) add(f *field, names int) int {
	switch f.kind {
	case kindFixed:
		s.skip(f.size)
	case kindBytes:
		n := s.length(4)
		s.skip(n)
		s.Blobs += int64(n)
	case kindString:
		n := s.length(2)
		if s.skip(n); n > math.MaxInt16 {
			s.fail(ErrLongString)
		}
		s.Fields += 4 * int64(n) // decoded, in an error, in its text, encoded
		return n
	case kindArray:
		element := &f.fields[0]
		for n := s.length(4); n > 0 && s.err == nil; n-- {
			s.Fields += int64(element.size + Element + 4*names)
			s.add(element, names)
		}
	case kindOptional:
		b := s.rest
		if s.skip(1); s.err == nil && int8(b[0]) != -1 {
			s.add(&f.fields[0], names)
		}
	case kindStruct:
		for i := range f.fields {
			names += s.add(&f.fields[i], names)
		}
		if s.flexible {
			s.addTags()
		}
	}
	return 0
}

func (s *scale) addTags() {
	for count := s.uvarint(); count > 0 && s.err == nil; count-- {
		s.uvarint()
		n := s.uvarint()
		s.skip(n)
		s.Fields += tag + tagByte*int64(n)
	}
}

// length reads a length, which has width bytes unless the version is flexible. Null counts as 0.
func (s *scale) length(width int) int {
	if s.flexible {
		return max(s.uvarint()-1, 0)
	}
	b := s.rest
	switch s.skip(width); {
	case s.err != nil:
		return 0
	case width == 2:
		return max(int(int16(binary.BigEndian.Uint16(b))), 0)
	}
	return max(int(int32(binary.BigEndian.Uint32(b))), 0)
}

func (s *scale) uvarint() int {
	v, n := binary.Uvarint(s.rest)
	if n <= 0 || v > math.MaxInt32 {
		s.fail(ErrShort)
		return 0
	}
	s.rest = s.rest[n:]
	return int(v)
}

func (s *scale) skip(n int) {
	if n > len(s.rest) {
		s.fail(ErrShort)
		return
	}
	s.rest = s.rest[n:]
}

func (s *scale) fail(err error) {
	if s.rest = nil; s.err == nil {
		s.err = err
	}
}
