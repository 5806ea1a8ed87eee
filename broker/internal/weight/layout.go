package weight

import (
	"bytes"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kind is how a field is encoded.
type kind uint8

const (
	kindFixed kind = iota
	kindString
	kindBytes
	kindArray
	kindStruct
	kindOptional // a struct after a byte that is -1 for null
)

// field describes a field of a request in one version.
type field struct {
	kind   kind
	size   int     // of the Go value; for kindFixed also of its encoding
	fields []field // of a struct, without the tagged ones; of an array or an optional struct, its element
}

// prober learns the layout of a request from kmsg's encoder: it changes one field after the other
// and compares the encodings. So there is no second description of the protocol to keep right.
type prober struct{ req kmsg.Request }

// fieldsOf returns the fields of a struct within the request.
func (p prober) fieldsOf(v reflect.Value) (list []field) {
	for i := range v.NumField() {
		if v.Field(i).Type() == reflect.TypeFor[kmsg.Tags]() || v.Addr().Interface() == p.req && v.Type().Field(i).Name == "Version" {
			continue
		}
		if f, present := p.probe(v.Field(i)); present {
			list = append(list, f)
		}
	}
	return list
}

// probe describes a value within the request, and reports whether it is encoded outside the tags.
func (p prober) probe(v reflect.Value) (f field, present bool) {
	f.size = int(v.Type().Size())
	if v.Kind() == reflect.Struct {
		f.kind, f.fields = kindStruct, p.fieldsOf(v)
		return f, len(f.fields) > 0
	}
	old := reflect.New(v.Type()).Elem()
	old.Set(v)
	defer v.Set(old)
	before := p.req.AppendTo(nil)
	f.kind = change(v)
	if after := p.req.AppendTo(nil); bytes.Equal(before, after) || p.req.IsFlexible() && addsTag(before, after) {
		return f, false
	}
	if f.kind == kindArray {
		element, _ := p.probe(v.Index(0))
		f.fields = []field{element}
	}
	if f.kind == kindOptional {
		f.fields = []field{{kind: kindStruct, fields: p.fieldsOf(v.Elem())}}
	}
	return f, true
}

// change gives v another value, and returns its kind. A string or an array gets a length of 1.
func change(v reflect.Value) kind {
	switch {
	case v.Kind() == reflect.String:
		v.SetString("x")
		return kindString
	case v.Kind() == reflect.Pointer:
		if v.Set(reflect.New(v.Type().Elem())); v.Elem().Kind() == reflect.Struct {
			return kindOptional
		}
		return change(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if element, ok := v.Index(0).Addr().Interface().(interface{ Default() }); ok {
			element.Default()
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return kindBytes
		}
		return kindArray
	case v.Kind() == reflect.Array:
		change(v.Index(0))
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.CanInt():
		v.SetInt(v.Int() ^ 1)
	case v.CanUint():
		v.SetUint(v.Uint() ^ 1)
	default:
		v.SetFloat(v.Float() + 1)
	}
	return kindFixed
}

// addsTag reports whether the first difference of two encodings is a count of tags that rises from
// 0 to 1. A length of 1 is encoded as 2, and a fixed field does not make the encoding longer.
func addsTag(before, after []byte) bool {
	i := 0
	for i < len(before) && before[i] == after[i] {
		i++
	}
	return len(after) > len(before) && i < len(before) && before[i] == 0 && after[i] == 1
}
