// Package membucket is a bucket in memory with injected faults, for tests and simulators. It starts
// no goroutines and makes no random choices, so a simulation that uses it is repeatable.
package membucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log/bucket"
)

// Bucket implements bucket.Bucket. It is safe for concurrent use.
type Bucket struct {
	*shared

	// Guarded by shared.mu.
	faults func(Request) Fault
	counts Counts
}

// shared is the state that all handles of a bucket have in common.
type shared struct {
	mu       sync.Mutex
	objects  map[string]stored
	pageSize int
	now      func() time.Time
}

// stored is an object. Its content is never changed.
type stored struct {
	content  []byte
	modified time.Time
}

// Counts are the requests of one handle, including the failed ones, and the bytes that they moved.
type Counts struct {
	Puts, Gets, Lists, Deletes int64
	BytesPut, BytesGot         int64
}

// Op is a method of a bucket.
type Op uint8

// The methods of a bucket.
const (
	OpPut Op = iota
	OpGet
	OpList
	OpDelete
)

func (o Op) String() string { return [...]string{"put", "get", "list", "delete"}[o] }

// Request describes a call to the function that chooses faults.
type Request struct {
	Op         Op
	Name       string // the prefix for OpList
	Pos, Bytes int64  // the range of a Get, or the size of a Put
}

// Fault is what goes wrong in one request. The zero value is nothing.
type Fault struct {
	Err     error           // the request fails with it, and has no effect unless Applied is set
	Applied bool            // the request takes effect, and its response is lost
	Delay   time.Duration   // the request waits this long before its effect
	Hold    <-chan struct{} // the request waits until it is closed, before its effect
	Flip    bool            // Get returns, or Put stores, the bytes with the last one changed
	Cut     bool            // Put stores the object without its last byte
	// Elsewhere gets the request instead, as the mount point of a disk does while that is not mounted.
	Elsewhere *Bucket
}

// Forever is a Fault.Hold that makes a request hang until its context ends.
var Forever = (<-chan struct{})(make(chan struct{}))

// ErrInjected is an error for Fault.Err.
var ErrInjected = errors.New("injected fault")

// New returns an empty bucket without faults.
func New() *Bucket {
	return &Bucket{shared: &shared{objects: map[string]stored{}, pageSize: 1000, now: time.Now}}
}

// Handle returns a bucket with the same objects, and with faults and counts of its own.
func (b *Bucket) Handle() *Bucket { return &Bucket{shared: b.shared} }

// Clone returns an independent copy without faults.
func (b *Bucket) Clone() *Bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Bucket{shared: &shared{objects: maps.Clone(b.objects), pageSize: b.pageSize, now: b.now}}
}

// SetFaults sets the function that chooses the fault of each request, or none if it is nil. It is
// called concurrently and without a lock.
func (b *Bucket) SetFaults(choose func(Request) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = choose
}

// SetPageSize sets the number of objects in a page of a listing.
func (b *Bucket) SetPageSize(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pageSize = max(n, 1)
}

// SetClock sets the clock of modification times. It is called with a lock held.
func (b *Bucket) SetClock(now func() time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now = now
}

// Counts returns the counts of this handle.
func (b *Bucket) Counts() Counts {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.counts
}

// Names returns the names of all objects, in order.
func (b *Bucket) Names() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.objects))
}

// Content returns a copy of an object, and whether it exists.
func (b *Bucket) Content(name string) ([]byte, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, ok := b.objects[name]
	return bytes.Clone(o.content), ok
}

// Set stores a copy of content, without a request.
func (b *Bucket) Set(name string, content []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = stored{bytes.Clone(content), b.now()}
}

// Remove removes an object, without a request.
func (b *Bucket) Remove(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, name)
}

func (b *Bucket) String() string { return "mem://bucket" }

// serve counts a request, injects its fault, and calls apply if the request takes effect.
func (b *Bucket) serve(ctx context.Context, r Request, count *int64, apply func(*Bucket, Fault) error) error {
	if r.Op != OpList {
		if err := bucket.CheckName(r.Name); err != nil {
			return err
		}
	}
	b.mu.Lock()
	*count++
	choose := b.faults
	b.mu.Unlock()
	var f Fault
	if choose != nil {
		f = choose(r)
	}
	err := f.wait(ctx)
	if err == nil && (f.Err == nil || f.Applied) {
		err = apply(cmp.Or(f.Elsewhere, b), f)
	}
	if err == nil {
		err = f.Err
	}
	if err != nil {
		return fmt.Errorf("%v %v/%s: %w", r.Op, b, r.Name, err)
	}
	return nil
}

// wait waits as long as the fault says, and returns the error of ctx.
func (f *Fault) wait(ctx context.Context) error {
	if f.Delay > 0 {
		_ = wait.Sleep(ctx, f.Delay)
	}
	switch f.Hold {
	case nil:
	case Forever: // package synctest does not advance its clock during a wait for a channel from outside
		<-ctx.Done()
	default:
		select {
		case <-f.Hold:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Put implements bucket.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	return b.serve(ctx, Request{Op: OpPut, Name: name, Bytes: size}, &b.counts.Puts, func(b *Bucket, f Fault) error {
		data := make([]byte, size)
		if _, err := io.ReadFull(io.NewSectionReader(content, 0, size), data); err != nil {
			return err
		}
		if f.Flip && size > 0 {
			data[size-1] ^= 1
		}
		if f.Cut && size > 0 {
			data = data[:size-1]
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.objects[name] = stored{data, b.now()}
		b.counts.BytesPut += size
		return nil
	})
}

// Get implements bucket.Bucket.
func (b *Bucket) Get(ctx context.Context, name string, pos int64, dst []byte) (n int, size int64, err error) {
	err = b.serve(ctx, Request{Op: OpGet, Name: name, Pos: pos, Bytes: int64(len(dst))}, &b.counts.Gets, func(b *Bucket, f Fault) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		o, ok := b.objects[name]
		if !ok {
			return bucket.ErrNotFound
		}
		size = int64(len(o.content))
		if n = copy(dst, o.content[min(pos, size):]); f.Flip && n > 0 {
			dst[n-1] ^= 1
		}
		b.counts.BytesGot += int64(n)
		return nil
	})
	if err != nil {
		return 0, 0, err
	}
	return n, size, nil
}

// List implements bucket.Bucket.
func (b *Bucket) List(ctx context.Context, prefix, page string) (objects []bucket.Object, next string, err error) {
	err = b.serve(ctx, Request{Op: OpList, Name: prefix}, &b.counts.Lists, func(b *Bucket, _ Fault) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		for name, o := range b.objects {
			if name > page && strings.HasPrefix(name, prefix) {
				objects = append(objects, bucket.Object{Name: name, Size: int64(len(o.content)), Modified: o.modified})
			}
		}
		slices.SortFunc(objects, func(x, y bucket.Object) int { return strings.Compare(x.Name, y.Name) })
		if len(objects) > b.pageSize {
			objects, next = objects[:b.pageSize], objects[b.pageSize-1].Name
		}
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	return objects, next, nil
}

// Delete implements bucket.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.serve(ctx, Request{Op: OpDelete, Name: name}, &b.counts.Deletes, func(b *Bucket, _ Fault) error {
		b.Remove(name)
		return nil
	})
}
