package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/bench"
)

// childArgument makes the program the process of one peer, which takes requests from its
// standard input and answers on its standard output, one JSON object a line.
const childArgument = "peer-process"

// request asks a child for something.
type request struct {
	Do string // one of the constants below

	// Of doOpen.
	Peer string
	Dir  string
	Work work

	Length time.Duration // of doRound
}

// What a child does.
const (
	doOpen  = "open"  // open the log; answers with the time until it has taken an append
	doRound = "round" // remove what is there, and do the work
	doFill  = "fill"  // append Work.Bytes, for doRound of reads or for a kill
	doClose = "close"
)

// answer is the result of a request.
type answer struct {
	Error      string
	Operations int64
	Bytes      int64
	Elapsed    time.Duration
	Latency    []byte   // an encoded histogram, in ns; nil: not measured
	Written    *float64 // share of a round's appends that had reached the kernel at its end; nil: all, or it is not known
	Others     float64  // share of the processors that other programs used
}

// serve is the child process.
func serve(in io.Reader, out io.Writer) error {
	c, from, to := &child{}, json.NewDecoder(in), json.NewEncoder(out)
	for {
		var r request
		if err := from.Decode(&r); err != nil {
			if errors.Is(err, io.EOF) { // the parent has ended
				return c.close()
			}
			return errors.Join(err, c.close())
		}
		a, err := c.do(context.Background(), &r)
		if err != nil {
			a.Error = err.Error()
		}
		if err := to.Encode(a); err != nil || r.Do == doClose {
			return err
		}
	}
}

// child has the log of a peer.
type child struct {
	work    work
	dir     string
	subject subject
	value   []byte
	last    int64 // operations of the last round
}

func (c *child) do(ctx context.Context, r *request) (a answer, err error) {
	others := bench.OthersDuring(func() {
		switch r.Do {
		case doOpen:
			a, err = c.open(ctx, r)
		case doFill:
			err = c.fill(ctx)
		case doRound:
			a, err = c.round(ctx, r.Length)
		case doClose:
			err = c.close()
		default:
			err = fmt.Errorf("unknown request %q", r.Do)
		}
	})
	a.Others = others
	return a, err
}

func (c *child) close() error {
	if c.subject == nil {
		return nil
	}
	s := c.subject
	c.subject = nil
	return s.close()
}

func (c *child) open(ctx context.Context, r *request) (answer, error) {
	p, err := peerOf(r.Peer)
	if err != nil {
		return answer{}, err
	}
	c.work, c.dir, c.value = r.Work, r.Dir, make([]byte, r.Work.Size)
	for i := range c.value {
		c.value[i] = byte(i * 7)
	}
	start := time.Now()
	if c.subject, err = p.open(ctx, r.Dir, &c.work); err != nil {
		return answer{}, err
	}
	if c.work.Kind != transactions {
		err = errors.Join(c.subject.append(ctx, 0, c.value), c.subject.finish(ctx))
	}
	return answer{Operations: 1, Elapsed: time.Since(start)}, err
}

// fillTogether is the number of values that are appended together to a log that can do so.
const fillTogether = 256

// fill removes what is there, and appends the bytes of the work.
func (c *child) fill(ctx context.Context) error {
	if err := c.subject.trim(ctx); err != nil {
		return err
	}
	together, can := c.subject.(interface{ fill(values [][]byte) error })
	values := slices.Repeat([][]byte{c.value}, fillTogether)
	for left := (c.work.Bytes + int64(c.work.Size) - 1) / int64(c.work.Size); left > 0; {
		n, err := int64(1), error(nil)
		if can {
			n = min(left, fillTogether)
			err = together.fill(values[:n])
		} else {
			err = c.subject.append(ctx, 0, c.value)
		}
		if err != nil {
			return err
		}
		left -= n
	}
	if c.work.Kind == opens {
		// raft-wal replaces a full segment in the background, which the next append waits for.
		// If it is killed before, it takes no appends any more.
		if err := c.subject.append(ctx, 0, c.value); err != nil {
			return err
		}
	}
	return c.subject.finish(ctx)
}

func (c *child) round(ctx context.Context, length time.Duration) (answer, error) {
	if c.work.Kind == reads {
		return c.read(ctx)
	}
	if err := c.subject.trim(ctx); err != nil {
		return answer{}, fmt.Errorf("remove the last round: %w", err)
	}
	if err := bench.PrepareRound(c.dir, c.work.touched(c.last)); err != nil {
		return answer{}, err
	}
	writers := make([]writer, c.work.Writers)
	var running sync.WaitGroup
	passedBefore := bytesPassed()
	start := time.Now()
	for i := range writers {
		w := &writers[i]
		*w = writer{child: c, index: i, deadline: start.Add(length), most: c.work.Bytes / int64(c.work.Writers)}
		if c.work.Timed {
			w.latency = hdrhistogram.New(1, int64(time.Minute), 3)
		}
		running.Go(func() { w.err = w.run(ctx) })
	}
	running.Wait()
	err := c.subject.finish(ctx)
	a := answer{Elapsed: time.Since(start)}
	if log, lags := c.subject.(lagging); lags && !c.work.Flush && err == nil {
		a.Written, err = writtenShare(log, passedBefore)
	}
	for i := range writers {
		w := &writers[i]
		err = errors.Join(err, w.err)
		a.Operations += w.done
		if i > 0 && w.latency != nil {
			writers[0].latency.Merge(w.latency)
		}
	}
	a.Bytes = a.Operations * int64(c.work.Size*max(1, c.work.Records*c.work.Partitions))
	c.last = a.Operations
	if err == nil && c.work.Timed {
		a.Latency, err = writers[0].latency.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
	}
	return a, err
}

// writtenShare returns the share of a round's appends that would survive a crash of the process now, or nil if that is
// not known. It divides the bytes written so far by those written once the log has caught up, so the log's own headers
// count in both. Catching up also keeps the backlog out of the next peer's round.
func writtenShare(log lagging, passedBefore int64) (*float64, error) {
	inTime := bytesPassed() - passedBefore
	err := log.catchUp()
	all := bytesPassed() - passedBefore
	if err != nil || all <= 0 {
		return nil, err
	}
	return new(float64(inTime) / float64(all)), nil
}

// bytesPassed returns how many bytes the process has passed to write and similar system calls. It is always 0 if the
// system does not count them.
func bytesPassed() (passed int64) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return 0
	}
	if _, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", new(int64), &passed); err != nil {
		return 0
	}
	return passed
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// read reads everything back, looks at all of it, and checks that nothing is missing.
func (c *child) read(ctx context.Context) (answer, error) {
	want, damaged := crc32.Checksum(c.value, castagnoli), 0
	a, start := answer{}, time.Now()
	err := c.subject.read(ctx, func(value []byte) {
		a.Operations++
		a.Bytes += int64(len(value))
		if crc32.Checksum(value, castagnoli) != want {
			damaged++
		}
	})
	a.Elapsed = time.Since(start)
	if err == nil && (a.Bytes < c.work.Bytes || damaged > 0) {
		err = fmt.Errorf("read %d bytes back, of %d, and %d of %d values are not as they were", a.Bytes, c.work.Bytes, damaged, a.Operations)
	}
	return a, err
}

// writer is one of the writers of a round.
type writer struct {
	child    *child
	index    int
	deadline time.Time
	most     int64
	latency  *hdrhistogram.Histogram

	done int64
	err  error
}

// untimed is how many appends follow each other between two readings of the clock, if their
// latency is not measured.
const untimed = 64

func (w *writer) run(ctx context.Context) error {
	c := w.child
	once := func() error { return c.subject.append(ctx, w.index, c.value) }
	if c.work.Kind == transactions {
		t, ok := c.subject.(transactor)
		if !ok {
			return errNoTransactions
		}
		once = func() error { return t.transact(ctx, c.value) }
	}
	most := max(1, w.most/int64(c.work.Size))
	for start := time.Now(); w.done < most; {
		n := int64(1)
		if w.latency == nil {
			n = min(untimed, most-w.done)
		}
		for range n {
			if err := once(); err != nil {
				return err
			}
		}
		w.done += n
		end := time.Now()
		if w.latency != nil {
			if err := w.latency.RecordValue(int64(min(end.Sub(start), time.Minute))); err != nil {
				return err
			}
		}
		if start = end; !end.Before(w.deadline) {
			break
		}
	}
	return nil
}
