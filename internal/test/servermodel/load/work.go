// Package load runs writers against a store on the modelled server, and measures them by the clock of package time.
package load

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

// transactionRecordBytes is the size of each value in a transaction.
const transactionRecordBytes = 100

// Limits of a Work, which keep a round within the memory of a small machine.
const (
	valueBytesMax = 1_000_000
	countMax      = 8192
)

// Work is a load with fsync durability. Each writer waits for one operation before it begins the next.
type Work struct {
	ValueBytes int
	Partitions int
	Writers    int
	// Touched is the number of partitions to which a transaction writes one record each. If it is 0, an
	// operation is the append of one record.
	Touched int
	// BesideSmall adds a writer of small appends to another topic, which pauses after each.
	BesideSmall bool
}

// besideSmallSuffix ends the text of a Work with BesideSmall.
const besideSmallSuffix = "+small"

// Parse reads "BYTES/PARTITIONS/WRITERS" for appends, or "txnN/PARTITIONS/WRITERS" for transactions over N partitions.
// Either may end with "+small".
func Parse(text string) (Work, error) {
	rest, isTransaction := strings.CutPrefix(text, "txn")
	rest, besideSmall := strings.CutSuffix(rest, besideSmallSuffix)
	fields := strings.Split(rest, "/")
	limits := []int{valueBytesMax, countMax, countMax}
	if isTransaction {
		limits[0] = countMax
	}
	if len(fields) != len(limits) {
		return Work{}, fmt.Errorf("%q is not a row: want BYTES/PARTITIONS/WRITERS, or txnN/PARTITIONS/WRITERS", text)
	}
	var numbers [3]int
	for i, field := range fields {
		n, err := strconv.Atoi(field)
		if err != nil || n < 1 || n > limits[i] {
			return Work{}, fmt.Errorf("the row %q has %q: want a number from 1 to %d", text, field, limits[i])
		}
		numbers[i] = n
	}
	w := Work{ValueBytes: numbers[0], Partitions: numbers[1], Writers: numbers[2], BesideSmall: besideSmall}
	if !isTransaction {
		return w, nil
	}
	w.ValueBytes = transactionRecordBytes
	w.Touched = numbers[0]
	if w.Touched > w.Partitions {
		return Work{}, fmt.Errorf("the row %q has transactions over %d partitions, but only %d partitions", text, w.Touched, w.Partitions)
	}
	return w, nil
}

// String returns the text that Parse reads.
func (w Work) String() string {
	text := fmt.Sprintf("%d/%d/%d", w.ValueBytes, w.Partitions, w.Writers)
	if w.Touched > 0 {
		text = fmt.Sprintf("txn%d/%d/%d", w.Touched, w.Partitions, w.Writers)
	}
	if w.BesideSmall {
		text += besideSmallSuffix
	}
	return text
}

// Bytes returns the size of the values of one operation.
func (w Work) Bytes() int64 { return int64(w.ValueBytes) * int64(max(w.Touched, 1)) }

// preparation returns the processor time that a writer spends before each operation. It stands for the part of
// the engine that runs in parallel on the writers' goroutines.
func (w Work) preparation() time.Duration {
	if w.Touched > 0 {
		return time.Duration(8+3*w.Touched) * time.Microsecond
	}
	return nvme.Cost{Call: time.Microsecond, Byte: 0.25}.Of(w.Bytes())
}

// BareRate returns the operations in a second of writers that use the drive directly. Each of them prepares
// its bytes, writes them once and flushes, so either the drive's bandwidth or its latency limits them.
func (w Work) BareRate(c *nvme.Costs) float64 {
	byBandwidth := c.GBps * 1e9 / float64(w.Bytes())
	cycle := w.preparation() + c.Transfer(w.Bytes()) + c.Latency + c.Flush
	return min(byBandwidth, float64(w.Writers)/cycle.Seconds())
}
