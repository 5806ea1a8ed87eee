package stress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// slowView reads a partition in place from its start, and uses the batches after a pause in which
// their segment may be sealed, deleted, reopened or closed.
func slowView(store *oncelog.Store) error {
	tp := choose(steady, altered, mapped, cut)
	l, err := owner.Inside(store).Log(tp)
	if err != nil {
		return err
	}
	request := oncelog.FetchRequest{TopicPartition: tp, Offset: l.Frontiers().LogStart}
	results, err := store.Fetch(context.Background(), []oncelog.FetchRequest{request}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		return err
	}
	f := &results[0]
	defer f.Close()
	if f.Err != nil {
		return fmt.Errorf("fetch %s: %w", tp, f.Err)
	}
	time.Sleep(rand.N(10 * time.Millisecond))
	err = f.View(func() error {
		sound := 0
		for b := range f.Batches() {
			if b.CheckCRC() == nil {
				sound += len(b)
			}
		}
		if sound == f.Len() {
			return nil
		}
		return fmt.Errorf("%s: the batches from offset %d have changed under a view", tp, request.Offset)
	})
	if errors.Is(err, oncelog.ErrFault) && l.Failed() != nil { // it was reopened
		return nil
	}
	return err
}

// slowSocket looks for batches that can be sent from their file, and counts those that it has sent.
func (r *run) slowSocket(store *oncelog.Store) error {
	time.Sleep(time.Millisecond)
	tp := choose(steady, altered, mapped, cut)
	l, err := owner.Inside(store).Log(tp)
	if err != nil {
		return err
	}
	request := oncelog.FetchRequest{TopicPartition: tp, Offset: l.Frontiers().LogStart, BytesMax: 32 << 10}
	results, err := store.Fetch(context.Background(), []oncelog.FetchRequest{request}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		return err
	}
	f := &results[0]
	defer f.Close()
	if !f.CanSendFile() {
		return f.Err
	}
	return r.sendAndPause(f)
}

// sendAndPause sends the first batches of a result from their file, and receives them after a pause.
func (r *run) sendAndPause(f *oncelog.FetchResult) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return err
	}
	defer near.Close()
	far, err := l.Accept()
	if err != nil {
		return err
	}
	defer far.Close()
	socket, err := near.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	sent, err := f.SendFile(socket, 0, min(f.Len(), 32<<10)) // the sockets hold as much
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	time.Sleep(rand.N(20 * time.Millisecond))
	got := make([]byte, sent)
	if _, err := io.ReadFull(far, got); err != nil {
		return err
	}
	if want := f.Bytes(); len(want) > 0 && !bytes.HasPrefix(want, got) {
		return fmt.Errorf("%s: the batches have changed in a socket", f.TopicPartition)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done["sent from a file"] += min(sent, 1)
	return nil
}

// failPages makes all mapped pages of the store fail. It spares the copies of the store, so that a
// fault in one of those is always an error.
func (r *run) failPages() { r.mem.FailWindowsIn(r.dir) }

// scanWithFault scans a partition in memory, and lets all mapped pages fail meanwhile, also those of
// other readers. The reader must continue at the record that it has not finished.
func (r *run) scanWithFault(store *oncelog.Store) error {
	time.Sleep(rand.N(20 * time.Millisecond))
	reader, err := store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{choose(steady, mapped)}})
	if err != nil {
		return err
	}
	defer reader.Close()
	var first *oncelog.Record
	enough := errors.New("enough")
	err = reader.Scan(context.Background(), func(record *oncelog.Record) error {
		first = record.Clone()
		r.failPages()
		_ = record.Clone() // faults, unless it is a copy or another reader has loaded it again
		return enough
	})
	if first == nil || err != enough && !errors.Is(err, oncelog.ErrFault) {
		return err
	}
	again, err := reader.Next(context.Background())
	if err == nil && (again.Offset != first.Offset || !bytes.Equal(again.Value, first.Value)) {
		err = fmt.Errorf("%s: a scan has failed at offset %d, and offset %d follows", first.TopicPartition, first.Offset, again.Offset)
	}
	return err
}
