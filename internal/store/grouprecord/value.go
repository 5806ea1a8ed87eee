package grouprecord

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/storage"
)

// This file reads and writes the structs of schemas.go in Kafka's flexible encoding. Their fields
// have the order of Kafka's schemas, and these types:
//
//	int8 to int64, uint16   a number
//	string, *string         a string, and a nullable string
//	TopicID, Bytes          a UUID, and bytes
//	[]E                     an array; null is read as nil, and nil is written as an empty array
//	map[string]string       an array of structures with a name and a value
//	struct, *struct         a structure, and a nullable structure
//
// A pointer or slice with the struct tag `tag:"0"` is the tagged field with that number. It is nil
// if the field is absent. Tagged fields that a struct does not declare are skipped.

// TopicID is the id of a topic. In JSON it has Kafka's text form.
type TopicID [16]byte

// MarshalText implements encoding.TextMarshaler.
func (id TopicID) MarshalText() ([]byte, error) { return []byte(storage.TopicID(id).String()), nil }

// Bytes is a field of bytes. In JSON it is hexadecimal, or null.
type Bytes []byte

// MarshalJSON implements json.Marshaler.
func (b Bytes) MarshalJSON() ([]byte, error) {
	if b == nil {
		return []byte("null"), nil
	}
	return json.Marshal(hex.EncodeToString(b))
}

// Counted is an array that JSON shows as its length.
type Counted[T any] []T

// MarshalJSON implements json.Marshaler.
func (c Counted[T]) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, int64(len(c)), 10), nil
}

// ReadValue decodes the value of a record of a consumer, share or Streams group. It returns a pointer
// to the struct that the table in types.go names for t. The result shares no memory with b.
func ReadValue(t Type, b []byte) (any, error) {
	schema := t.schema()
	if schema == nil {
		return nil, fmt.Errorf("type %d: %w", t, ErrUnknownType)
	}
	if version := (&wire.Reader{Rest: b}).Int16(); version < 0 || version > t.VersionMax() {
		return nil, fmt.Errorf("version %d: %w", version, ErrUnknownVersion)
	}
	r, v := &wire.Reader{Rest: b, Flexible: true}, reflect.New(schema)
	readStruct(r, v.Elem())
	if err := r.EndOf("value"); err != nil {
		return nil, err
	}
	return v.Interface(), nil
}

// AppendValue appends a value. v must point to one of the structs that ReadValue returns.
func AppendValue(dst []byte, v any) []byte { return appendStruct(dst, reflect.ValueOf(v).Elem()) }

// layout lists the fields of a struct by their indexes.
type layout struct {
	plain  []int
	tagged []taggedField // by ascending number
}

type taggedField struct {
	number uint32
	index  int
}

// layouts caches the *layout of each reflect.Type.
var layouts sync.Map

func layoutOf(t reflect.Type) *layout {
	if l, ok := layouts.Load(t); ok {
		return l.(*layout)
	}
	l := &layout{}
	for i := range t.NumField() {
		tag, tagged := t.Field(i).Tag.Lookup("tag")
		if !tagged {
			l.plain = append(l.plain, i)
			continue
		}
		number, err := strconv.ParseUint(tag, 10, 32)
		if err != nil {
			panic("tag of " + t.String() + ": " + err.Error())
		}
		l.tagged = append(l.tagged, taggedField{uint32(number), i})
	}
	layouts.Store(t, l)
	return l
}

func readStruct(r *wire.Reader, v reflect.Value) {
	l := layoutOf(v.Type())
	for _, i := range l.plain {
		readField(r, v.Field(i))
	}
	r.Tags(func(number uint32, field *wire.Reader) {
		for _, f := range l.tagged {
			if f.number == number {
				readField(field, v.Field(f.index))
			}
		}
	})
}

func readField(r *wire.Reader, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *int8:
		*p = r.Int8()
	case *int16:
		*p = r.Int16()
	case *uint16:
		*p = uint16(r.Int16())
	case *int32:
		*p = r.Int32()
	case *int64:
		*p = r.Int64()
	case *string:
		*p = r.Text()
	case **string:
		*p = readNullable(r)
	case *TopicID:
		*p = r.UUID()
	case *Bytes:
		*p = bytes.Clone(r.Nullable())
	case *map[string]string:
		*p = map[string]string{}
		for n := r.Count(1); n > 0 && r.Err == nil; n-- {
			name := r.Text()
			(*p)[name] = r.Text()
			r.Tags(nil)
		}
	default:
		readComposite(r, v)
	}
}

func readComposite(r *wire.Reader, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		readStruct(r, v)
	case reflect.Pointer: // A nullable structure begins with 1. Other pointers are tagged fields.
		if v.Type().Elem().Kind() != reflect.Struct || r.Int8() > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			readField(r, v.Elem())
		}
	case reflect.Slice:
		n := r.Count(1)
		if n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		// The slice grows with the elements that were read, and not with the length in the input.
		for i := 0; i < n && r.Err == nil; i++ {
			v.Grow(1)
			v.SetLen(i + 1)
			readField(r, v.Index(i))
		}
	default:
		panic("a field of type " + v.Type().String())
	}
}

func appendStruct(dst []byte, v reflect.Value) []byte {
	l := layoutOf(v.Type())
	for _, i := range l.plain {
		dst = appendField(dst, v.Field(i))
	}
	count := len(dst)
	dst = append(dst, 0) // No struct has more than 127 tagged fields, so their number is one byte.
	for _, f := range l.tagged {
		var content []byte
		switch field := v.Field(f.index); {
		case !field.IsNil():
			content = appendField(nil, field)
		case field.Kind() == reflect.Pointer && field.Type().Elem().Kind() == reflect.Struct:
			content = []byte{0} // Kafka writes null, because it reads an absent structure as an empty one.
		default:
			continue
		}
		dst[count]++
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(f.number)), uint64(len(content)))
		dst = append(dst, content...)
	}
	return dst
}

func appendField(dst []byte, v reflect.Value) []byte {
	switch p := v.Addr().Interface().(type) {
	case *int8:
		return append(dst, byte(*p))
	case *int16:
		return appendInt16(dst, *p)
	case *uint16:
		return appendInt16(dst, int16(*p))
	case *int32:
		return appendInt32(dst, *p)
	case *int64:
		return appendInt64(dst, *p)
	case *string:
		return appendCompact(dst, *p)
	case **string:
		if *p == nil {
			return append(dst, 0)
		}
		return appendCompact(dst, **p)
	case *TopicID:
		return append(dst, p[:]...)
	case *Bytes:
		return appendCompact(dst, []byte(*p))
	case *map[string]string:
		dst = appendLength(dst, len(*p))
		for _, name := range slices.Sorted(maps.Keys(*p)) {
			dst = append(appendCompact(appendCompact(dst, name), (*p)[name]), 0)
		}
		return dst
	}
	return appendComposite(dst, v)
}

func appendComposite(dst []byte, v reflect.Value) []byte {
	switch v.Kind() {
	case reflect.Struct:
		return appendStruct(dst, v)
	case reflect.Pointer:
		if v.IsNil() {
			return append(dst, 0xff)
		}
		if v.Elem().Kind() == reflect.Struct {
			dst = append(dst, 1)
		}
		return appendField(dst, v.Elem())
	case reflect.Slice:
		dst = appendLength(dst, v.Len())
		for i := range v.Len() {
			dst = appendField(dst, v.Index(i))
		}
		return dst
	}
	panic("a field of type " + v.Type().String())
}
