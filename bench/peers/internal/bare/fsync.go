package bare

import (
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

const groupBytes = 48 << 20 // is more than the clients have in flight

// ServeFsync runs a server that answers all waiting producers after one direct write and one flush, into blocks
// that were never written. It also waits until all its followers have done the same. It serves no consumer.
func ServeFsync(o Options) error {
	return serveGroups(o.Address, &leader{local: fresh{dir: o.Dir}, addresses: o.Followers})
}

// ServeRing runs a server like that of ServeFsync, which overwrites a ring of blocks that were written before.
// Produce and EndTxn each wait for one flush.
func ServeRing(o Options) error {
	r, err := newRing(o.Dir)
	if err != nil {
		return err
	}
	return serveGroups(o.Address, r)
}

func serveGroups(address string, j journal) error {
	first, err := newGroup()
	if err != nil {
		return err
	}
	second, err := newGroup()
	if err != nil {
		return err
	}
	g, failed := &groupCommit{journal: j, open: first, due: make(chan struct{}, 1)}, make(chan error)
	go func() { failed <- g.flushAll(second) }()
	return serve(address, g, failed)
}

// group has the requests of one flush.
type group struct {
	data      []byte // aligned for direct writes
	responses map[net.Conn][]byte
}

func newGroup() (*group, error) {
	data, err := unix.Mmap(-1, 0, groupBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(data, unix.MADV_HUGEPAGE) // A kernel without huge pages refuses it.
	clear(data)                                // No round should pay for the page faults.
	return &group{data: data[:0], responses: map[net.Conn][]byte{}}, nil
}

// groupCommit is a storage that appends the batches of all partitions to one journal.
type groupCommit struct {
	due chan struct{}

	journalMu sync.Mutex // only orders reset and store, which never run at the same time
	journal   journal

	mu   sync.Mutex
	open *group
}

func (g *groupCommit) reset(partitions int) error {
	g.journalMu.Lock()
	defer g.journalMu.Unlock()
	return g.journal.reset(partitions)
}

func (g *groupCommit) produce(c net.Conn, batches []kmsg.ProduceRequestTopicPartition, response []byte) error {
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
		closed, g.open = g.open, closed
		g.mu.Unlock()
		if err := g.flush(closed); err != nil {
			return err
		}
	}
}

// flush makes a group durable, answers its requests, and empties it.
func (g *groupCommit) flush(closed *group) error {
	if len(closed.responses) == 0 {
		return nil
	}
	g.journalMu.Lock()
	err := g.journal.store(closed.data[:(len(closed.data)+blockBytes-1)/blockBytes*blockBytes])
	g.journalMu.Unlock()
	if err != nil {
		return err
	}
	for c, responses := range closed.responses {
		if _, err := c.Write(responses); err != nil && !isDisconnected(err) {
			return err
		}
	}
	closed.data = closed.data[:0]
	clear(closed.responses)
	return nil
}

func (*groupCommit) fetch(net.Conn, int32, *kmsg.FetchRequestTopic) error {
	return errors.New("the bare server that flushes serves no consumer")
}
