package broker

import (
	"net"
	"reflect"
	"runtime"
	"strconv"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestMemory_WaitingReplyKeepsNoFrame checks that a frame is garbage when its handler has returned. It is no longer
// charged then, so a slow disk or a long rebalance would otherwise let frames add up beyond the limit.
func TestMemory_WaitingReplyKeepsNoFrame(t *testing.T) {
	join := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 100)}}}
	small, large := zeros(t, batch.Plain, 100), zeros(t, batch.Plain, 500_000)
	partlyRefused := produceOrders(small, small) // The topic has one partition.
	requests := []kmsg.Request{produceOrders(small), produceOrders(large), partlyRefused, join}
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		defer client.Close()
		c := newConn(b, b.listeners[0], server)
		defer c.close()
		for _, req := range requests {
			name := kmsg.NameForKey(req.Key())
			until(t, "a reply to "+name+" has to wait", func() bool {
				q := c.newRequest(0)
				defer q.end()
				q.frame = &bufpool.Buffer{B: framed(req)[4:]}
				frame := weak.Make(&q.frame.B[0])
				if err := c.apply(q); err != nil {
					t.Fatal(err)
				}
				q.frame = nil
				until(t, "the frame of "+name+" is garbage", func() bool { runtime.GC(); return frame.Value() == nil })
				return q.reply.wait != nil
			})
		}
	})
}

// vary makes the numbers or the texts in an element of a list differ from those in the others.
func vary(v reflect.Value, i int, texts bool) {
	switch {
	case v.Kind() == reflect.Int32 && !texts:
		v.SetInt(int64(i))
	case v.Kind() == reflect.String && texts:
		v.SetString("n" + strconv.Itoa(i))
	case v.Type() == reflect.TypeFor[*string]() && texts:
		v.Set(reflect.ValueOf(new("n" + strconv.Itoa(i))))
	case v.Kind() == reflect.Struct:
		for k := range v.NumField() {
			if v.Type().Field(k).IsExported() {
				vary(v.Field(k), i, texts)
			}
		}
	}
}

// lengthen gives each list at a depth of a message n elements, and reports whether there was one.
func lengthen(v reflect.Value, depth, n int, change func(reflect.Value, int)) (some bool) {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		switch f := v.Field(i); {
		case f.Kind() != reflect.Slice || f.Len() != 1:
		case depth > 0:
			some = lengthen(f.Index(0), depth-1, n, change) || some
		default:
			list := reflect.MakeSlice(f.Type(), n, n)
			for k := range n {
				list.Index(k).Set(f.Index(0))
				change(list.Index(k), k)
			}
			f.Set(list)
			some = true
		}
	}
	return some
}

// workOf returns the processor time of the thread that applies a request. Other threads and
// processes do not count, and neither do waits.
func workOf(t *testing.T, b *Broker, req kmsg.Request) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now := func() time.Duration {
		var at unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &at); err != nil {
			t.Fatal(err)
		}
		return time.Duration(at.Nano())
	}
	began := now()
	applied(t, b, req)
	return now() - began
}

// TestLinear_EveryAPI: 32 times the elements take far less than 1024 times the work, whether
// they are the same, or have other numbers or names.
func TestLinear_EveryAPI(t *testing.T) {
	sample.Slow(t)
	const few, many, factorMax = 250, 8000, 128
	changes := map[string]func(reflect.Value, int){
		"the same": func(reflect.Value, int) {},
		"numbers":  func(v reflect.Value, i int) { vary(v, i, false) },
		"names":    func(v reflect.Value, i int) { vary(v, i, true) },
	}
	for _, a := range newAPIs(false) {
		t.Run(kmsg.NameForKey(a.key), func(t *testing.T) {
			b := withOrders(t, Options{}, 2)
			b.options.AutoCreateTopics = false
			version := a.max
			if a.key == kmsg.AddPartitionsToTxn.Int16() {
				version = addPartitionsBatched - 1
			}
			for name, change := range changes {
				for depth := range 3 {
					work := func(n int) time.Duration {
						info, _ := b.Store().Topic("orders") // DeleteTopics leaves none
						req := kmsg.RequestForKey(a.key)
						req.SetVersion(version)
						v := reflect.ValueOf(req).Elem()
						if fill(v, "orders", info.ID, version); !lengthen(v, depth, n, change) {
							return 0
						}
						return workOf(t, b, req)
					}
					// The collector can add to a measurement, so it takes three to fail.
					for try := 1; ; try++ {
						small, large := work(few), work(many)
						if large <= factorMax*small {
							break
						}
						if try == 3 {
							t.Fatalf("%s at depth %d: %v for %d elements, %v for %d", name, depth, small, few, large, many)
						}
					}
				}
			}
		})
	}
}
