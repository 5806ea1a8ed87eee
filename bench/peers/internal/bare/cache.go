package bare

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/batch"
)

// ServeCache runs a server that writes each batch to the page cache, and sends it from there with sendfile.
// With TLS, it encrypts from a mapping of the file instead.
func ServeCache(o Options) error {
	if o.Certificate == "" {
		return serve(o.Address, &cache{dir: o.Dir}, make(chan error))
	}
	l, err := listenTLS(o)
	if err != nil {
		return err
	}
	defer l.Close()
	return serve(o.Address, &cache{dir: o.Dir}, make(chan error), l)
}

// cache is a storage with a file for each partition, which it never flushes.
type cache struct {
	dir        string
	partitions []*partition
}

type partition struct {
	file   *os.File
	mapped []byte

	mu                 sync.Mutex
	offsets, positions []int64 // of each batch, and of the end
}

func (s *cache) reset(partitions int) error {
	for _, p := range s.partitions {
		if err := errors.Join(unix.Munmap(p.mapped), p.file.Close()); err != nil {
			return err
		}
	}
	s.partitions = nil
	for range partitions {
		f, err := allocate(s.dir, topicBytes/int64(partitions))
		if err != nil {
			return err
		}
		mapped, err := unix.Mmap(int(f.Fd()), 0, topicBytes, unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return errors.Join(err, f.Close())
		}
		s.partitions = append(s.partitions, &partition{file: f, mapped: mapped, offsets: []int64{0}, positions: []int64{0}})
	}
	return nil
}

func (s *cache) produce(c net.Conn, batches []kmsg.ProduceRequestTopicPartition, response []byte) error {
	for _, b := range batches {
		if err := s.partitions[b.Partition].append(b.Records); err != nil {
			return err
		}
	}
	_, err := c.Write(response)
	return err
}

func (p *partition) append(b batch.Batch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	end := len(p.offsets) - 1
	b.Stamp(p.offsets[end], 0)
	p.offsets, p.positions = append(p.offsets, b.NextOffset()), append(p.positions, p.positions[end]+int64(len(b)))
	_, err := p.file.WriteAt(b, p.positions[end])
	return err
}

// extent is the range [from, to) of a file.
type extent struct {
	file     *os.File
	mapped   []byte // the whole file
	from, to int64
}

// find returns the whole batches from an offset on that fit into so many bytes.
func (p *partition) find(offset int64, bytes int32) extent {
	p.mu.Lock()
	defer p.mu.Unlock()
	first, _ := slices.BinarySearch(p.offsets, offset)
	beyond, _ := slices.BinarySearch(p.positions, p.positions[first]+int64(bytes)+1)
	return extent{p.file, p.mapped, p.positions[first], p.positions[beyond-1]}
}

// partitionZeros stands for the fields between the number of a partition and its records: the error code, three
// offsets, the aborted transactions and the preferred replica.
var partitionZeros [2 + 3*8 + 4 + 4]byte

func (s *cache) fetch(c net.Conn, id int32, topic *kmsg.FetchRequestTopic) error {
	// A response without partitions ends with their count.
	fields := encode(id, &kmsg.FetchResponse{Version: versions[kmsg.Fetch], Topics: []kmsg.FetchResponseTopic{{Topic: topic.Topic}}})
	binary.BigEndian.PutUint32(fields[len(fields)-4:], uint32(len(topic.Partitions)))
	size, extents := len(fields)-4, make([]extent, len(topic.Partitions))
	for i, p := range topic.Partitions {
		extents[i] = s.partitions[p.Partition].find(p.FetchOffset, p.PartitionMaxBytes)
		size += 4 + len(partitionZeros) + 4 + int(extents[i].to-extents[i].from)
	}
	binary.BigEndian.PutUint32(fields, uint32(size))
	for i, e := range extents {
		fields = append(kbin.AppendInt32(fields, topic.Partitions[i].Partition), partitionZeros[:]...)
		if _, err := c.Write(kbin.AppendInt32(fields, int32(e.to-e.from))); err != nil {
			return err
		}
		if err := e.sendTo(c); err != nil {
			return err
		}
		fields = fields[:0]
	}
	return nil
}

func (e extent) sendTo(c net.Conn) error {
	plain, ok := c.(*net.TCPConn)
	if !ok {
		_, err := c.Write(e.mapped[e.from:e.to])
		return err
	}
	socket, err := plain.SyscallConn()
	if err != nil {
		return err
	}
	var failure error
	err = socket.Write(func(fd uintptr) (done bool) {
		for e.from < e.to && failure == nil {
			switch n, err := unix.Sendfile(int(fd), int(e.file.Fd()), &e.from, int(e.to-e.from)); {
			case err == unix.EAGAIN:
				return false
			case err == nil && n == 0:
				failure = io.ErrUnexpectedEOF
			case err != unix.EINTR:
				failure = err
			}
		}
		return true
	})
	return errors.Join(err, failure)
}
