package broker

import (
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestConnections_Idle: thousands of connections that do nothing take little, and do not slow down
// others.
func TestConnections_Idle(t *testing.T) {
	sample.Slow(t)
	const n = 4000
	b := limited(t, Options{ConnectionsMax: n + 100})
	worker := client(t, b)
	produce := func() time.Duration {
		began := time.Now()
		for range 50 {
			if err := worker.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("apples")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		return time.Since(began)
	}
	produce()
	alone := produce()
	before := memoryInUse()
	for range n {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Skipf("this machine allows no more connections: %v", err)
		}
		defer c.Close()
	}
	for end := time.Now().Add(20 * time.Second); b.Metrics().Connections < n && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	each := (memoryInUse() - before) / n
	among := produce()
	t.Logf("%d bytes a connection; 50 records take %v, alone %v", each, among, alone)
	if each > 24<<10 { // with the end of the client, in the same process
		t.Errorf("an idle connection takes %d bytes", each)
	}
	if among > 10*alone+time.Second {
		t.Errorf("among idle connections 50 records take %v, alone %v", among, alone)
	}
}

// memoryInUse returns what the heap and the stacks take.
func memoryInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}
