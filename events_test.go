package oncelog

import (
	"errors"
	"testing"
	"time"
)

func TestEvent_String(t *testing.T) {
	tp := TopicPartition{Topic: "orders", Index: 3}
	for _, c := range []struct {
		event Event
		want  string
	}{
		{Event{Kind: EventTailCut, Partition: tp, From: 17, Bytes: 61, File: "kept/1", Err: errors.New("checksum")},
			"orders-3: the torn end of the log, 61 bytes from offset 17 on, was cut; a copy is in kept/1: checksum"},
		{Event{Kind: EventOffsetReset, Partition: tp, From: 5, To: 9}, "orders-3: a reader wanted offset 5, which does not exist, and continued at 9"},
		{Event{Kind: EventProgress, Count: 2, Total: 7}, "2 of 7 partitions are done"},
		{Event{Kind: EventStalled, Partition: tp, Count: 2, WaitsFor: WaitsForFlush, Waited: 6 * time.Second, Err: errors.New("the same")},
			"orders-3: 2 operations wait for the device to flush, the longest for 6s"},
	} {
		if got := c.event.String(); got != c.want {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	}
	kinds := 0
	for k := EventKind(1); k > 0; k++ {
		e := Event{Kind: k}
		if k.String() != "unknown" {
			kinds++
			if e.String() == k.String() {
				t.Errorf("an event of kind %d, %s, prints no sentence", k, k)
			}
		}
	}
	if EventTransactionCut != 11 || EventPartitionRefused != 64 || EventOffsetReset != 73 || EventStalled != 75 {
		t.Error("the numbers of kinds have changed")
	}
	if kinds != 38 {
		t.Errorf("%d kinds have names, want 38", kinds)
	}
}
