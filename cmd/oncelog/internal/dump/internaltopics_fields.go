package dump

import (
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strconv"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/wire"
)

// uuidText is a topic id, as Kafka prints it.
type uuidText string

// hexBytes is encoded in JSON as hex, or null.
type hexBytes []byte

// MarshalJSON implements json.Marshaler.
func (b hexBytes) MarshalJSON() ([]byte, error) {
	if b == nil {
		return []byte("null"), nil
	}
	return json.Marshal(hex.EncodeToString(b))
}

// counted is an array that is encoded in JSON as its length.
type counted[T any] []T

// MarshalJSON implements json.Marshaler.
func (c counted[T]) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, int64(len(c)), 10), nil
}

// valueOf returns a decoder for values of type T, a struct with the fields of Kafka's schema
// in their order:
//
//	int8 to int64, uint16   numbers
//	string, *string         a string; one that can be null
//	uuidText, hexBytes      an id, bytes
//	[]E                     an array, nil if it is null
//	map[string]string       an array of structures with a name and a value
//	struct, *struct         a structure; one that can be null
//
// A field with a tag such as `tag:"0"` is the tagged field of that number, nil if it is
// absent. Tagged fields that T does not have are skipped.
func valueOf[T any](b []byte) (any, error) {
	r := wire.Reader{Rest: b, Flexible: true}
	var v T
	readStruct(&r, reflect.ValueOf(&v).Elem())
	return v, r.End()
}

func readStruct(r *wire.Reader, v reflect.Value) {
	tagged := map[uint32]reflect.Value{}
	for i := range v.NumField() {
		if number, ok := v.Type().Field(i).Tag.Lookup("tag"); ok {
			n, err := strconv.ParseUint(number, 10, 32)
			if err != nil {
				panic("tag of " + v.Type().String() + ": " + err.Error())
			}
			tagged[uint32(n)] = v.Field(i)
			continue
		}
		readField(r, v.Field(i))
	}
	r.Tags(func(number uint32, field *wire.Reader) {
		v, known := tagged[number]
		if !known {
			return
		}
		if elem := v.Type().Elem(); elem.Kind() != reflect.Struct {
			v.Set(reflect.New(elem))
			v = v.Elem()
		}
		readField(field, v)
	})
}

func readField(r *wire.Reader, v reflect.Value) {
	if r.Err != nil {
		return
	}
	switch v.Kind() {
	case reflect.Int8:
		v.SetInt(int64(r.Int8()))
	case reflect.Int16:
		v.SetInt(int64(r.Int16()))
	case reflect.Int32:
		v.SetInt(int64(r.Int32()))
	case reflect.Int64:
		v.SetInt(r.Int64())
	case reflect.Uint16:
		v.SetUint(uint64(uint16(r.Int16())))
	case reflect.String:
		if v.Type() == reflect.TypeFor[uuidText]() {
			v.SetString(checkpoint.TopicID(r.UUID()).String())
			return
		}
		v.SetString(r.Text())
	case reflect.Pointer:
		readPointer(r, v)
	case reflect.Slice:
		readSlice(r, v)
	case reflect.Map:
		readMap(r, v)
	case reflect.Struct:
		readStruct(r, v)
	default:
		panic("a field of type " + v.Type().String())
	}
}

// readPointer reads a string or a structure that can be null. The latter begins with 1, or
// is −1.
func readPointer(r *wire.Reader, v reflect.Value) {
	to := reflect.New(v.Type().Elem())
	if to.Elem().Kind() == reflect.String {
		if b := r.Nullable(); b != nil {
			to.Elem().SetString(string(b))
			v.Set(to)
		}
		return
	}
	if r.Int8() > 0 {
		readStruct(r, to.Elem())
		v.Set(to)
	}
}

func readSlice(r *wire.Reader, v reflect.Value) {
	if v.Type() == reflect.TypeFor[hexBytes]() {
		v.SetBytes(r.Nullable())
		return
	}
	n := r.Count(1)
	if n < 0 || r.Err != nil {
		return
	}
	all := reflect.MakeSlice(v.Type(), 0, 0) // it grows with what is read
	for range n {
		e := reflect.New(v.Type().Elem()).Elem()
		if readField(r, e); r.Err != nil {
			return
		}
		all = reflect.Append(all, e)
	}
	v.Set(all)
}

func readMap(r *wire.Reader, v reflect.Value) {
	all := reflect.MakeMap(v.Type())
	for range max(r.Count(1), 0) {
		name, value := r.Text(), r.Text()
		if r.Tags(nil); r.Err != nil {
			return
		}
		all.SetMapIndex(reflect.ValueOf(name), reflect.ValueOf(value))
	}
	v.Set(all)
}
