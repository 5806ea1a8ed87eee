package broker

import (
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's error codes are in this range. Others are counted as the first, UNKNOWN_SERVER_ERROR.
const (
	codeMin = -1
	codeMax = 190
)

// errorCounts counts the error codes in the responses of one API, wherever in them they are.
type errorCounts [codeMax - codeMin + 1]atomic.Int64

func (e *errorCounts) add(code int16) {
	if code < codeMin || code > codeMax {
		code = codeMin
	}
	if code != 0 {
		e[code-codeMin].Add(1)
	}
}

// addAll counts the codes of a response. Those of the hot path need no reflection.
func (e *errorCounts) addAll(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				e.add(r.Topics[i].Partitions[k].ErrorCode)
			}
		}
	case *kmsg.EndTxnResponse:
		e.add(r.ErrorCode)
	case *fetchResponse:
		e.add(r.ErrorCode)
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				e.add(r.Topics[i].Partitions[k].ErrorCode)
			}
		}
	case *shareFetchResponse:
		eachShareCode(r, func(code *int16, _ **string, _, _ *int32) { e.add(*code) })
	default:
		v := reflect.ValueOf(resp).Elem()
		responsePlaces()[v.Type()].count(v, e)
	}
}

// byCode returns the counts that are not zero, or nil.
func (e *errorCounts) byCode() (counts map[int16]int64) {
	for i := range e {
		if n := e[i].Load(); n > 0 {
			if counts == nil {
				counts = map[int16]int64{}
			}
			counts[int16(i+codeMin)] = n
		}
	}
	return counts
}

// codePlaces says where a structure of a response has error codes.
type codePlaces struct {
	codes []int // fields that are codes
	lists []listPlaces
}

// listPlaces is a field that is a list of structures with codes.
type listPlaces struct {
	field  int
	places *codePlaces
}

// responsePlaces has the codePlaces of every response, by its type.
var responsePlaces = sync.OnceValue(func() map[reflect.Type]*codePlaces {
	all := map[reflect.Type]*codePlaces{}
	for key := range int16(kmsg.MaxKey + 1) {
		if resp := kmsg.ResponseForKey(key); resp != nil {
			t := reflect.TypeOf(resp).Elem()
			all[t] = findPlaces(t)
		}
	}
	return all
})

// findPlaces returns nil for a structure without codes.
func findPlaces(t reflect.Type) *codePlaces {
	p := codePlaces{}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			p.codes = append(p.codes, i)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if inner := findPlaces(f.Type.Elem()); inner != nil {
				p.lists = append(p.lists, listPlaces{i, inner})
			}
		}
	}
	if p.codes == nil && p.lists == nil {
		return nil
	}
	return &p
}

func (p *codePlaces) count(v reflect.Value, to *errorCounts) {
	if p == nil {
		return
	}
	for _, field := range p.codes {
		to.add(int16(v.Field(field).Int()))
	}
	for _, l := range p.lists {
		for list, i := v.Field(l.field), 0; i < list.Len(); i++ {
			l.places.count(list.Index(i), to)
		}
	}
}
