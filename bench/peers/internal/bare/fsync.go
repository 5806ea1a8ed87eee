package bare

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

const (
	groupBytes = 48 << 20 // is more than the clients have in flight
	blockBytes = 4 << 10
)

// ServeFsync runs a server that answers all waiting producers after one direct write and one flush, into blocks
// that were never written. It serves no consumer.
func ServeFsync(address, dir string) error {
	first, err := newGroup()
	if err != nil {
		return err
	}
	second, err := newGroup()
	if err != nil {
		return err
	}
	g, failed := &groupCommit{dir: dir, open: first, due: make(chan struct{}, 1)}, make(chan error)
	go func() { failed <- g.flushAll(second) }()
	return serve(address, g, failed)
}

// group has the requests of one flush.
type group struct {
	data      []byte // aligned for direct writes
	responses map[*net.TCPConn][]byte
}

func newGroup() (*group, error) {
	data, err := unix.Mmap(-1, 0, groupBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(data, unix.MADV_HUGEPAGE) // A kernel without huge pages refuses it.
	clear(data)                                // No round should pay for the page faults.
	return &group{data: data[:0], responses: map[*net.TCPConn][]byte{}}, nil
}

// groupCommit is a storage that appends the batches of all partitions to one file.
type groupCommit struct {
	dir string
	due chan struct{}

	mu   sync.Mutex
	open *group
	file *os.File
}

func (g *groupCommit) reset(partitions int) (err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.file != nil {
		err = g.file.Close()
	}
	if g.file = nil; err != nil || partitions == 0 {
		return err
	}
	if g.file, err = allocate(g.dir, topicBytes); err != nil {
		return err
	}
	if _, err = unix.FcntlInt(g.file.Fd(), unix.F_SETFL, unix.O_DIRECT); errors.Is(err, unix.EINVAL) {
		return nil // This file system has no direct I/O, so no broker can use it either.
	}
	return err
}

func (g *groupCommit) produce(c *net.TCPConn, batches []kmsg.ProduceRequestTopicPartition, response []byte) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range batches {
		if len(g.open.data)+len(b.Records) > groupBytes {
			return fmt.Errorf("the clients have more than %d bytes in flight", groupBytes)
		}
		g.open.data = append(g.open.data, b.Records...)
	}
	g.open.responses[c] = append(g.open.responses[c], response...)
	select {
	case g.due <- struct{}{}:
	default:
	}
	return nil
}

// flushAll flushes one group while the next one fills. It returns only after an error.
func (g *groupCommit) flushAll(closed *group) error {
	for {
		<-g.due
		g.mu.Lock()
		file := g.file
		closed, g.open = g.open, closed
		g.mu.Unlock()
		if err := closed.flush(file); err != nil {
			return err
		}
	}
}

// flush makes the group durable, answers its requests, and empties it.
func (g *group) flush(file *os.File) error {
	if len(g.responses) == 0 {
		return nil
	}
	if _, err := file.Write(g.data[:(len(g.data)+blockBytes-1)/blockBytes*blockBytes]); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(file.Fd())); err != nil {
		return err
	}
	for c, responses := range g.responses {
		if _, err := c.Write(responses); err != nil && !isDisconnected(err) {
			return err
		}
	}
	g.data = g.data[:0]
	clear(g.responses)
	return nil
}

func (*groupCommit) fetch(*net.TCPConn, int32, *kmsg.FetchRequestTopic) error {
	return errors.New("the bare server that flushes serves no consumer")
}
