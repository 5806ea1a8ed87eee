package kernel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/loopdisk"
)

var fresh = oncelog.TopicPartition{Topic: "fresh"}

// freshSizes has the size of the value at each offset of that partition. The batch at sentOffset shares its first page
// with the earlier batches, and its last page with the next one.
var freshSizes = []int{10, 10, 300 << 10, 900 << 10}

const sentOffset = 2

// freshBatches returns the batches of that partition, without their offsets.
func freshBatches() (list [][]byte, err error) {
	for _, size := range freshSizes {
		var builder batch.Builder
		builder.Reset(nil, batch.Plain)
		builder.Add(1, nil, bytes.Repeat([]byte{'x'}, size))
		b, err := builder.Finish()
		if err != nil {
			return nil, err
		}
		list = append(list, b)
	}
	return list, nil
}

// sendsFromFile reports whether the child needs no checkpoint for sendfile.
func (s setup) sendsFromFile() bool { return !s.Node && s.Durability != oncelog.DurabilityOS }

// send appends the fresh batches, and passes one to the operator's socket as a broker does.
func (s setup) send(ctx context.Context, store *oncelog.Store) error {
	batches, err := freshBatches()
	if err != nil {
		return err
	}
	if err := store.CreateTopic(ctx, fresh.Topic, oncelog.TopicConfig{}); err != nil {
		return err
	}
	for _, b := range batches {
		if _, err := store.Append(ctx, fresh, b, oncelog.AppendOptions{}); err != nil {
			return err
		}
	}
	if err := store.Sync(ctx); err != nil { // With os durability, the segment now has the only copy.
		return err
	}
	asked := []oncelog.FetchRequest{{TopicPartition: fresh, Offset: sentOffset, BytesMax: len(batches[sentOffset])}}
	for { // The write buffer releases the batch in the background. The operator's patience ends this wait.
		results, err := store.Fetch(ctx, asked, oncelog.FetchOptions{InPlace: true})
		if err != nil {
			return err
		}
		if results[0].CanSendFile() || !s.sendsFromFile() {
			return errors.Join(results[0].Err, deliver(results[0].Fetched))
		}
		results[0].Close()
		time.Sleep(time.Millisecond)
	}
}

// deliver passes a result to the operator's socket, and closes both.
func deliver(f *oncelog.Fetched) error {
	defer f.Close()
	const inherited = 3
	socket := os.NewFile(inherited, "socket")
	defer socket.Close()
	if !f.CanSendFile() {
		_, err := f.WriteTo(socket)
		return err
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		_, err = f.SendFile(raw, 0, f.Len())
	}
	return err
}

// unread is a running child that has left a batch in a socket.
type unread struct {
	*operator
	disk    *loopdisk.Thin
	peer    *os.File
	segment string
	batches [][]byte
}

func leaveUnread(t *testing.T, fileSystem string, s setup) *unread {
	s.Checkpoint = time.Hour
	o, disk := onThinDisk(t, fileSystem, s)
	check(t, o.stop())
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	check(t, syscall.SetsockoptInt(ends[0], syscall.SOL_SOCKET, syscall.SO_SNDBUFFORCE, 4<<20))
	u := &unread{operator: o, disk: disk, peer: os.NewFile(uintptr(ends[1]), "peer")}
	t.Cleanup(func() { check(t, u.peer.Close()) })
	o.socket = os.NewFile(uintptr(ends[0]), "socket")
	check(t, errors.Join(o.start(), o.socket.Close()))
	o.socket = nil
	check(t, o.do("send", nil))
	u.segment = o.files(fresh.String() + "/*.log")[0]
	u.batches, err = freshBatches()
	check(t, err)
	return u
}

// pos returns the position of an offset in the segment.
func (u *unread) pos(offset int) int64 { return int64(len(bytes.Join(u.batches[:offset], nil))) }

func (u *unread) damage(path string, pos int64) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	check(u.t, err)
	_, err = f.WriteAt([]byte("damage"), pos)
	check(u.t, errors.Join(err, f.Close()))
}

func (u *unread) repair() {
	report, err := oncelog.Repair(u.t.Context(), u.Dir, oncelog.RepairOptions{Apply: true})
	if err != nil || !report.Needed() {
		u.t.Fatalf("nothing was repaired: %v", err)
	}
}

// arrivesIntact reads the socket. It ignores the leader epoch, which a node chooses.
func (u *unread) arrivesIntact() bool {
	got, err := io.ReadAll(u.peer)
	check(u.t, err)
	want := u.batches[sentOffset]
	if len(got) != len(want) {
		u.t.Fatalf("%d bytes have arrived, want %d", len(got), len(want))
	}
	batch.Batch(want).Stamp(sentOffset, batch.Batch(got).LeaderEpoch())
	return bytes.Equal(got, want)
}

// accidents happen after the child was killed, and before the next one starts.
var accidents = []struct {
	name         string
	needsJournal bool
	happen       func(u *unread)
}{
	{"earlier batch damaged", false, func(u *unread) {
		u.damage(u.segment, u.pos(sentOffset)-10)
	}},
	{"next batch damaged", true, func(u *unread) {
		u.damage(u.segment, u.pos(sentOffset+1)+100)
		u.repair()
	}},
	{"journal damaged", true, func(u *unread) {
		const firstRun = 8 << 10
		u.damage(u.files("oncelog.journal")[0], firstRun+100)
		u.repair()
	}},
	{"sync fails", true, func(u *unread) {
		end := u.pos(len(u.batches))
		f, err := os.OpenFile(u.segment, os.O_WRONLY, 0)
		check(u.t, err)
		defer f.Close()
		check(u.t, syscall.Fallocate(int(f.Fd()), 0, end, 1<<20))
		check(u.t, u.disk.Starve([]string{u.segment}))
		u.damage(u.segment, end+64<<10) // like a torn append
		if f.Sync() == nil {
			u.t.Fatal("no sync has failed")
		}
		check(u.t, u.disk.Feed())
	}},
}

// TestSendFile_UnreadBytesStay recovers a directory while a socket has a batch from above the recovery point. The
// control cuts the file itself, which shows whether the socket refers to its pages.
func TestSendFile_UnreadBytesStay(t *testing.T) {
	requireDisks(t)
	for _, fileSystem := range loopdisk.FileSystems {
		for name, s := range map[string]setup{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "node": {Node: true}} {
			t.Run(fileSystem+"/"+name+"/control", func(t *testing.T) {
				u := leaveUnread(t, fileSystem, s)
				u.kill()
				check(t, os.Truncate(u.segment, u.pos(sentOffset)))
				if hasChanged := !u.arrivesIntact(); hasChanged != s.sendsFromFile() {
					t.Errorf("the cut has changed the batch: %t", hasChanged)
				}
			})
			for _, a := range accidents {
				if a.needsJournal && !s.sendsFromFile() {
					continue
				}
				t.Run(fileSystem+"/"+name+"/"+a.name, func(t *testing.T) {
					u := leaveUnread(t, fileSystem, s)
					u.kill()
					a.happen(u)
					u.checkStart("after the accident")
					check(t, u.stop())
					if !u.arrivesIntact() {
						t.Error("the batch has changed in the socket")
					}
				})
			}
		}
	}
}
