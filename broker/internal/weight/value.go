package weight

import "reflect"

// Of returns the bytes of the value that p points to and of everything it refers to, except maps
// and interfaces. For a response of kmsg that is also more than its encoding takes. The value must
// not refer to itself.
func Of(p any) int { return referred(reflect.ValueOf(p)) }

// referred returns the bytes that a value refers to.
func referred(v reflect.Value) (bytes int) {
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Pointer:
		if !v.IsNil() {
			return int(v.Type().Elem().Size()) + referred(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() { // The iterator Fields would allocate for each field.
			bytes += referred(v.Field(i))
		}
	case reflect.Slice:
		element := v.Type().Elem()
		if bytes = v.Len() * int(element.Size()); element.Kind() <= reflect.Complex128 {
			return bytes
		}
		for i := range v.Len() {
			bytes += referred(v.Index(i))
		}
	}
	return bytes
}
