package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	stateTopic = "state"
	inputTopic = "input"

	keyBytes   = 16
	valueBytes = 100 // A value begins with a counter of eight bytes.
	mebibyte   = 1 << 20
)

// round is one turn of one side.
type round struct {
	*settings
	side
	store    *oncelog.Store
	dir      string         // for the side's own files
	expected map[int]uint64 // the counters of the keys in the input, by the number of the key
	got      map[figure]float64
}

// measure plays a round in a new directory.
func (s *settings) measure(ctx context.Context, dir string, side side) (_ map[figure]float64, err error) {
	r := round{settings: s, side: side, dir: filepath.Join(dir, "own"), expected: map[int]uint64{}, got: map[figure]float64{}}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	r.store, err = oncelog.Open(filepath.Join(dir, "store"), oncelog.Options{Compaction: oncelog.CompactionOptions{Disabled: true}})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.store.Close(context.WithoutCancel(ctx))) }()
	if err := r.fill(ctx); err != nil {
		return nil, err
	}
	if err := r.start(ctx, startFromLog, r.work); err != nil {
		return nil, err
	}
	size, err := sizeOf(r.dir)
	if err != nil {
		return nil, err
	}
	r.got[diskTaken] = float64(size) / mebibyte
	return r.got, r.start(ctx, startAgain, r.check)
}

// keyOf returns the key with a number. The keys have no order.
func keyOf(dst []byte, n int) []byte {
	mixed := uint64(n) * 0x9e3779b97f4a7c15
	dst = binary.BigEndian.AppendUint64(dst[:0], mixed)
	return binary.BigEndian.AppendUint64(dst, uint64(n))
}

// fill writes a value for each key, in batches as small as those of Output.Put, and the input of the updates.
func (r *round) fill(ctx context.Context) error {
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 128 << 20}
	err := errors.Join(r.store.CreateTopic(ctx, stateTopic, config), r.store.CreateTopic(ctx, inputTopic, oncelog.TopicConfig{}))
	if err != nil {
		return err
	}
	p, err := r.store.NewProducer(ctx, oncelog.ProducerOptions{BatchBytes: 4 << 10, Linger: time.Minute})
	if err != nil {
		return err
	}
	var key []byte
	value := make([]byte, valueBytes)
	for n := 0; n < r.keys && err == nil; n++ {
		key = keyOf(key, n)
		_, err = p.Send(ctx, stateTopic, oncelog.Message{Key: key, Value: value})
	}
	random := rand.New(rand.NewPCG(1, 1))
	for i := 0; i < r.operations && err == nil; i++ {
		n := random.IntN(r.keys)
		r.expected[n]++
		key = keyOf(key, n)
		_, err = p.Send(ctx, inputTopic, oncelog.Message{Key: key})
	}
	return errors.Join(err, p.Close(ctx), r.store.Sync(ctx))
}

// start measures the opening of the state as a figure. It then uses the state, and closes it.
func (r *round) start(ctx context.Context, f figure, use func(context.Context, state) error) error {
	var s state
	c, err := costOf(func() (err error) {
		s, err = r.open(ctx, r.store, r.dir)
		return err
	})
	if err != nil {
		return err
	}
	r.got[f] = c.seconds
	return errors.Join(use(ctx, s), s.close())
}

// work measures the lookups and the updates.
func (r *round) work(ctx context.Context, s state) error {
	random := rand.New(rand.NewPCG(2, 2))
	lookUp := func() (err error) {
		var key []byte
		for i := 0; i < r.operations && err == nil; i++ {
			key = keyOf(key, random.IntN(r.keys))
			_, err = counterOf(s.get(ctx, key))
		}
		return err
	}
	if err := lookUp(); err != nil { // This fills the caches.
		return err
	}
	c, err := costOf(lookUp)
	if err != nil {
		return err
	}
	r.got[lookupRate] = float64(r.operations) / c.seconds

	c, err = costOf(func() error {
		return s.update(ctx, oncelog.PipelineOptions{Group: "counter", Topic: inputTopic, StopAtEnd: true})
	})
	if err != nil {
		return err
	}
	r.got[updateRate] = float64(r.operations) / c.seconds
	r.got[updateBytes] = c.written / float64(r.operations)
	if size, isKnown := s.memoryBytes(); isKnown {
		r.got[memoryTaken] = float64(size) / mebibyte
	}
	return nil
}

// check fails if the state has not counted each record of the input once.
func (r *round) check(ctx context.Context, s state) error {
	for n, want := range r.expected {
		got, err := counterOf(s.get(ctx, keyOf(nil, n)))
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("key %d has the counter %d, want %d", n, got, want)
		}
	}
	return nil
}

// counterOf returns the counter in the result of a lookup.
func counterOf(value []byte, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	if len(value) != valueBytes {
		return 0, fmt.Errorf("a value has %d bytes, want %d", len(value), valueBytes)
	}
	return binary.BigEndian.Uint64(value), nil
}

// increment adds one to the counter in the result of a lookup, and returns that value.
func increment(value []byte, err error) ([]byte, error) {
	n, err := counterOf(value, err)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint64(value, n+1)
	return value, nil
}

// cost has the processor time of the process, and the bytes that it has passed to system calls that write.
type cost struct{ seconds, written float64 }

// costOf returns what the process spends during a call.
func costOf(f func() error) (cost, error) {
	runtime.GC()
	before, err := spent()
	if err != nil {
		return cost{}, err
	}
	if err := f(); err != nil {
		return cost{}, err
	}
	after, err := spent()
	return cost{after.seconds - before.seconds, after.written - before.written}, err
}

func spent() (c cost, err error) {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return c, err
	}
	c.seconds = time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return c, err
	}
	_, err = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f", new(float64), &c.written)
	return c, err
}

// sizeOf returns the bytes that the files below a directory take on the disk.
func sizeOf(dir string) (size int64, err error) {
	const blockBytes = 512
	err = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		var status syscall.Stat_t
		err = syscall.Stat(name, &status)
		size += status.Blocks * blockBytes
		return err
	})
	return size, err
}
