package main

import (
	"bytes"
	"context"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// TestMain is the process of a peer when measure starts it.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == childArgument {
		if err := serve(os.Stdin, os.Stdout); err != nil {
			panic(err)
		}
		return
	}
	os.Exit(m.Run())
}

// TestPeers checks that each peer keeps what several writers append, in one copy, returns it in
// order, and forgets it after trim. TestMeasure opens it again, in another process.
func TestPeers(t *testing.T) {
	for _, p := range peers {
		t.Run(p.name, func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			w := work{Kind: appends, Size: 100, Writers: 3, Flush: true}
			s, err := p.open(ctx, dir, &w)
			if err != nil {
				t.Fatal(err)
			}
			const each = 20
			for round := range byte(2) {
				if err := s.trim(ctx); err != nil {
					t.Fatal(err)
				}
				appendAll(t, s, &w, each, round)
				if p.name != "bare" && !p.writeOnly { // The bare file is no log.
					checkRead(t, s, &w, each, round)
				}
			}
			if err := s.close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// appendAll appends values that name their round, their writer and their place.
func appendAll(t *testing.T, s subject, w *work, each int, round byte) {
	t.Helper()
	var running sync.WaitGroup
	for i := range w.Writers {
		running.Go(func() {
			for n := range each {
				value := bytes.Repeat([]byte{byte(n)}, w.Size)
				value[0], value[1] = round, byte(i)
				if err := s.append(t.Context(), i, value); err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	if err := s.finish(t.Context()); err != nil {
		t.Error(err)
	}
}

func checkRead(t *testing.T, s subject, w *work, each int, round byte) {
	t.Helper()
	next, old := make([]int, w.Writers), 0
	err := s.read(t.Context(), func(value []byte) {
		if len(value) != w.Size || value[0] != round {
			old++ // some logs keep the last value before a trim
			return
		}
		if i := value[1]; int(value[w.Size-1]) != next[i] {
			t.Errorf("writer %d: value %d follows %d", i, value[w.Size-1], next[i])
		}
		next[value[1]]++
	})
	if err != nil {
		t.Error(err)
	}
	for i, n := range next {
		if n != each {
			t.Errorf("writer %d: %d values, want %d", i, n, each)
		}
	}
	if old > 1 {
		t.Errorf("%d old values are still there", old)
	}
}

// TestMeasure does a little of each kind of work with all peers, each in its process.
func TestMeasure(t *testing.T) {
	s := &settings{rounds: 1, length: 5 * time.Millisecond}
	r := &bench.Report{}
	type like struct {
		kind                kind
		flush, first, fresh bool
	}
	done := map[like]bool{}
	for _, w := range works {
		if done[like{w.Kind, w.Flush, w.First, w.Fresh}] {
			continue
		}
		done[like{w.Kind, w.Flush, w.First, w.Fresh}] = true
		w.Bytes = min(w.Bytes, 200<<10)
		w.Writers = min(w.Writers, 3)
		if err := measure(t.Context(), s, &w, t.TempDir(), r); err != nil {
			t.Fatal(err)
		}
	}
	sides := map[string]bool{}
	for i := range r.Results {
		one := &r.Results[i]
		sides[strings.TrimSuffix(one.Side, writtenSuffix)] = true
		if one.Rounds != 1 || len(one.Samples) != 1 || one.Samples[0] <= 0 || one.Ops[0] <= 0 {
			t.Errorf("%s of %s: %+v", one.Name, one.Side, one)
		}
	}
	if len(sides) != len(peers) {
		t.Errorf("results of %v", sides)
	}
	var out bytes.Buffer
	if err := writeTables(&out, r); err != nil {
		t.Error(err)
	}
	for _, want := range []string{"\na second ", "\np99.9 in ms ", "\nMB/s ", "\nms ", "\ntransactions of 1 record "} {
		if !bytes.Contains(out.Bytes(), []byte(want)) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}

// TestMeasure_Interrupted checks that no process and no file is left when ctx ends.
func TestMeasure_Interrupted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	dir := t.TempDir()
	s := &settings{rounds: 1, length: time.Hour, peers: []string{"bare"}}
	w := works[0]
	w.Bytes = 1 << 50
	if err := measure(ctx, s, &w, dir, &bench.Report{}); err == nil {
		t.Error("it measured")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

// lateLog writes only every fourth value at once, with a header that is as large as the value.
type lateLog struct {
	subject
	file    *os.File
	appends int
	backlog []byte
}

func (l *lateLog) append(_ context.Context, _ int, value []byte) (err error) {
	record := bytes.Repeat(value, 2)
	l.appends++
	if l.appends%4 == 0 {
		_, err = l.file.Write(record)
		return err
	}
	l.backlog = append(l.backlog, record...)
	return nil
}

func (l *lateLog) catchUp() error {
	_, err := l.file.Write(l.backlog)
	return err
}

func (*lateLog) trim(context.Context) error   { return nil }
func (*lateLog) finish(context.Context) error { return nil }

func TestRound_CountsWhatWouldSurvive(t *testing.T) {
	dir := t.TempDir()
	file, err := os.Create(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	w := work{Kind: appends, Size: 10_000, Writers: 1, Bytes: 1_000_000}
	c := &child{work: w, dir: dir, subject: &lateLog{file: file}, value: make([]byte, w.Size)}
	a, err := c.round(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS != "linux" {
		t.Skip("only Linux counts the bytes that a process writes")
	}
	p := &process{peer: &peer{}}
	if err := p.add(&w, &a); err != nil {
		t.Fatal(err)
	}
	if got := p.finished(&w); len(got) != 2 || got[0].Ops[0] != 100 || got[1].Ops[0] != 25 {
		t.Errorf("got %+v, want 100 appends, of which 25 are written", got)
	}
}
