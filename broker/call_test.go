package broker

import (
	"cmp"
	"reflect"
	"slices"
	"testing"
)

// pathTo returns the fields through which a type leads to one of the wanted types, or "".
func pathTo(t reflect.Type, wanted []reflect.Type, seen map[reflect.Type]bool) string {
	if slices.Contains(wanted, t) {
		return " (" + t.String() + ")"
	}
	if seen[t] {
		return ""
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		return cmp.Or(pathTo(t.Key(), wanted, seen), pathTo(t.Elem(), wanted, seen))
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan:
		return pathTo(t.Elem(), wanted, seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if path := pathTo(field.Type, wanted, seen); path != "" {
				return "." + field.Name + path
			}
		}
	}
	return ""
}

// TestCall_DoesNotReachBroker: no chain of fields leads from a handler's call to the broker, to a connection, or to
// the state of routing.
func TestCall_DoesNotReachBroker(t *testing.T) {
	hidden := []reflect.Type{
		reflect.TypeFor[Broker](), reflect.TypeFor[conn](), reflect.TypeFor[clustered](), reflect.TypeFor[routing](),
	}
	if path := pathTo(reflect.TypeFor[call](), hidden, map[reflect.Type]bool{}); path != "" {
		t.Errorf("handlers can reach c%s: give them only the part that they need", path)
	}
	if pathTo(reflect.TypeFor[request](), hidden[:1], map[reflect.Type]bool{}) == "" {
		t.Error("the search does not find the path from a request to its broker")
	}
}
