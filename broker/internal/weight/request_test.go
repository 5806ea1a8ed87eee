package weight

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// randomize fills a message with random values.
func randomize(r *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
			if r.IntN(4) == 0 {
				tags.Set(77, make([]byte, r.IntN(3)))
			}
			return
		}
		for _, field := range v.Fields() {
			randomize(r, field)
		}
	case reflect.String:
		v.SetString(strings.Repeat("s", r.IntN(200)))
	case reflect.Pointer:
		if r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			randomize(r, v.Elem())
		}
	case reflect.Slice:
		if n := r.IntN(5) - 1; n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range v.Len() {
			randomize(r, v.Index(i))
		}
	default:
		if r.IntN(2) == 0 {
			change(v)
		}
	}
}

// eachVersion calls do with random messages of every API and version.
func eachVersion(do func(l *Layout, req kmsg.Request, resp kmsg.Response)) {
	r := rand.New(rand.NewPCG(1, 2))
	for key := range int16(kmsg.MaxKey + 1) {
		for version := int16(0); kmsg.RequestForKey(key) != nil && version <= kmsg.RequestForKey(key).MaxVersion(); version++ {
			l := LayoutOf(key, version)
			for range 10 {
				req, resp := kmsg.RequestForKey(key), kmsg.ResponseForKey(key)
				randomize(r, reflect.ValueOf(req).Elem())
				randomize(r, reflect.ValueOf(resp).Elem())
				req.SetVersion(version)
				resp.SetVersion(version)
				do(l, req, resp)
			}
		}
	}
}

// TestLayout_EveryVersion: the scale ends exactly where a request ends, and the weight covers what
// the decoder makes of it.
func TestLayout_EveryVersion(t *testing.T) {
	eachVersion(func(l *Layout, req kmsg.Request, _ kmsg.Response) {
		name, body := kmsg.NameForKey(req.Key()), req.AppendTo(nil)
		w, err := l.Weigh(body)
		if err != nil {
			t.Fatalf("%s version %d: %v", name, req.GetVersion(), err)
		}
		if _, err := l.Weigh(body[:max(len(body)-1, 0)]); len(body) > 0 && !errors.Is(err, ErrShort) {
			t.Fatalf("%s version %d without its last byte: %v", name, req.GetVersion(), err)
		}
		decoded := kmsg.RequestForKey(req.Key())
		decoded.SetVersion(req.GetVersion())
		empty := Of(decoded) + 100 // for the headers of its own strings
		if err := decoded.ReadFrom(body); err != nil || int64(Of(decoded)-empty) > w.Fields+w.Blobs {
			t.Fatalf("%s version %d weighs %+v and takes %d bytes: %v", name, req.GetVersion(), w, Of(decoded), err)
		}
	})
}

func TestOf_CoversTheEncoding(t *testing.T) {
	eachVersion(func(_ *Layout, _ kmsg.Request, resp kmsg.Response) {
		if size := len(resp.AppendTo(nil)); Of(resp) < size {
			t.Fatalf("%s version %d weighs %d and has %d bytes", kmsg.NameForKey(resp.Key()), resp.GetVersion(), Of(resp), size)
		}
		// The count includes the runtime's own allocations, and only an average over several runs drops those.
		if n := testing.AllocsPerRun(10, func() { Of(resp) }); n > 0 {
			t.Fatalf("%v allocations", n)
		}
	})
}

// TestLayout_Tags: tags take far more memory than their bytes, and Of does not see them.
func TestLayout_Tags(t *testing.T) {
	req := &kmsg.MetadataRequest{Version: 9, Topics: make([]kmsg.MetadataRequestTopic, 1000)}
	for i := range 50_000 {
		req.Topics[i%1000].UnknownTags.Set(uint32(i/1000), nil)
	}
	body := req.AppendTo(nil)
	w, err := LayoutOf(req.Key(), 9).Weigh(body)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err = errors.Join(err, (&kmsg.MetadataRequest{Version: 9}).ReadFrom(body))
	runtime.ReadMemStats(&after)
	if took := int64(after.TotalAlloc - before.TotalAlloc); err != nil || took > w.Fields {
		t.Errorf("it weighs %d and takes %d bytes: %v", w.Fields, took, err)
	}
}

func TestLayout_LongString(t *testing.T) {
	for length, want := range map[int]error{32767: nil, 32768: ErrLongString} {
		// kmsg refuses to encode such an id, so it replaces a null one, which is the first byte.
		req := &kmsg.InitProducerIDRequest{Version: 4}
		id := append(binary.AppendUvarint(nil, uint64(length+1)), strings.Repeat("x", length)...)
		l, body := LayoutOf(req.Key(), 4), append(id, req.AppendTo(nil)[1:]...)
		allocations := testing.AllocsPerRun(10, func() {
			if _, err := l.Weigh(body); !errors.Is(err, want) {
				t.Errorf("%d bytes: got %v, want %v", length, err, want)
			}
		})
		if allocations > 0 {
			t.Errorf("%v allocations", allocations)
		}
	}
}
