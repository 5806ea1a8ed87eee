package clusterchaos

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/batch"
)

// storedBatch is the place of a batch on one node.
type storedBatch struct {
	file      string
	pos, size int64
	closed    bool // two newer segments exist, so the node has finished writing this one
}

func (s *site) filesOf(node int, p partition, extension string) []string {
	files, err := filepath.Glob(filepath.Join(s.data(node), fmt.Sprintf("%s-%d", p.topic, p.index), "*"+extension))
	s.must(err)
	return files
}

// intactBatches returns the batches in the files of a node, up to the first one that is damaged or missing.
// All nodes store the same batches, so an index of the result is the same batch on each of them.
func (s *site) intactBatches(node int, p partition) (list []storedBatch) {
	files, next := s.filesOf(node, p, ".log"), int64(0)
	for i, file := range files {
		data, _ := os.ReadFile(file) // a repair may have replaced it; the list then ends early
		for pos := 0; ; {
			b, err := batch.Parse(data[pos:])
			if err != nil || b.CheckCRC() != nil || b.BaseOffset() != next {
				break
			}
			list = append(list, storedBatch{file, int64(pos), int64(len(b)), i < len(files)-2})
			pos, next = pos+len(b), b.NextOffset()
		}
	}
	return list
}

// closedBatches waits until a node has at least two batches in closed segments, and returns all of those.
func (s *site) closedBatches(node int, p partition) (list []storedBatch) {
	s.await(fmt.Sprintf("a closed segment of %v on node %d", p, node), func() bool {
		for list = s.intactBatches(node, p); len(list) > 0 && !list[len(list)-1].closed; {
			list = list[:len(list)-1]
		}
		return len(list) >= 2
	})
	return list
}

// alter changes a file as a disk would: the change is stored, and the pages leave the page cache.
func alter(path string, change func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(change(f), f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

func flipBit(path string, pos int64, dice *rand.Rand) error {
	return alter(path, func(f *os.File) error {
		var b [1]byte
		if _, err := f.ReadAt(b[:], pos); err != nil {
			return err
		}
		b[0] ^= 1 << dice.IntN(8)
		_, err := f.WriteAt(b[:], pos)
		return err
	})
}

// harm damages a batch, and returns the position of the damage.
type harm func(storedBatch, *rand.Rand) (pos int64, err error)

// flipBatch flips any bit but those of the leader epoch, which no checksum covers.
func flipBatch(b storedBatch, dice *rand.Rand) (int64, error) {
	const epochPos, epochBytes = 12, 4
	pos := dice.Int64N(b.size - epochBytes)
	if pos >= epochPos {
		pos += epochBytes
	}
	return b.pos + pos, flipBit(b.file, b.pos+pos, dice)
}

// shortenSegment ends a file before a batch or within it.
func shortenSegment(b storedBatch, dice *rand.Rand) (int64, error) {
	pos := b.pos + dice.Int64N(2)*dice.Int64N(b.size)
	return pos, alter(b.file, func(f *os.File) error { return f.Truncate(pos) })
}

func (s *scene) anyPartition(names ...string) partition {
	topic := names[s.dice.IntN(len(names))]
	return partition{topic, s.dice.Int32N(int32(topics[topic]))}
}

func (s *scene) harmBatch(b storedBatch, do harm) {
	pos, err := do(b, s.dice)
	s.must(err)
	s.note("  damaged %s at byte %d, in the batch at %d", strings.TrimPrefix(b.file, s.dir+"/"), pos, b.pos)
}

// damage damages one batch of a running node. It ends when the files are repaired, so that later faults
// cannot damage the last copy of a batch.
func (s *scene) damage(node int, do harm) {
	s.settle()
	p := s.anyPartition(callsTopic, wideTopic)
	if list := s.closedBatches(node, p); s.ctx.Err() == nil {
		s.harmBatch(list[s.dice.IntN(len(list))], do)
		s.awaitRepair(node, p, len(list))
	}
}

// awaitRepair reads a topic in the rack of a node until the first batches of a partition are intact there.
// The checker compares all that is read with the final records.
func (s *scene) awaitRepair(node int, p partition, count int) {
	s.await(fmt.Sprintf("the repair of %v on node %d", p, node), func() bool {
		s.readAt(node, p.topic)
		s.survive()
		s.settle()
		return len(s.intactBatches(node, p)) >= count
	})
}

func (s *scene) readAt(node int, topic string) {
	s.seen = append(s.seen, s.read([]string{topic}, kgo.Rack(rack(node))))
}

// damageTwo leaves each batch of a partition intact on some node, and the whole partition on none.
func (s *scene) damageTwo() {
	s.settle()
	p := s.anyPartition(callsTopic, wideTopic)
	first, second := s.closedBatches(s.leader, p), s.closedBatches(s.follower, p)
	if s.ctx.Err() != nil {
		return
	}
	count := min(len(first), len(second))
	picks := s.dice.Perm(count)
	s.harmBatch(first[picks[0]], flipBatch)
	s.harmBatch(second[picks[1]], flipBatch)
	s.stop(syscall.SIGKILL, s.third)
	s.must(os.RemoveAll(s.data(s.third)))
	s.start(s.third)
	for _, node := range []int{s.leader, s.follower, s.third} {
		s.awaitRepair(node, p, count)
	}
}

// damageAborted flips a bit in a list of aborted transactions. A consumer must still get none of their records.
func (s *scene) damageAborted() {
	s.settle()
	p := s.anyPartition(wideTopic)
	var path string
	var size int64
	s.await("a closed segment with an aborted transaction", func() bool {
		list := s.closedBatches(s.leader, p)
		if len(list) == 0 {
			return false
		}
		path = strings.TrimSuffix(list[s.dice.IntN(len(list))].file, ".log") + ".txnindex"
		if info, err := os.Stat(path); err == nil {
			size = info.Size()
		}
		return size > 0
	})
	if s.ctx.Err() != nil {
		return
	}
	pos := s.dice.Int64N(size)
	s.must(flipBit(path, pos, s.dice))
	s.note("  damaged %s at byte %d", strings.TrimPrefix(path, s.dir+"/"), pos)
	s.readAt(s.leader, p.topic)
	s.survive()
	s.settle()
}

// raftBlock is the unit of the files of the Raft log. The first block of a file is its header.
const raftBlock = 4096

// readRaftLog returns the files of the Raft log of a node by their paths.
func (s *site) readRaftLog(node int) map[string][]byte {
	paths, err := filepath.Glob(filepath.Join(s.data(node), "oncelog.raft", "*.raft"))
	s.must(err)
	files := map[string][]byte{}
	for _, path := range paths {
		if data, err := os.ReadFile(path); err == nil { // a running node may have removed it
			files[path] = data
		}
	}
	return files
}

// zeroRaftLog zeroes the blocks that a stopped node has written to its Raft log since that had other contents.
func (s *scene) zeroRaftLog(node int, before map[string][]byte) {
	zeros, count := make([]byte, raftBlock), 0
	for path, data := range s.readRaftLog(node) {
		s.must(alter(path, func(f *os.File) error {
			for pos, old := raftBlock, before[path]; pos+raftBlock <= len(data); pos += raftBlock {
				block := data[pos : pos+raftBlock]
				if bytes.Equal(block, zeros) || pos+raftBlock <= len(old) && bytes.Equal(block, old[pos:pos+raftBlock]) {
					continue
				}
				if _, err := f.WriteAt(zeros, int64(pos)); err != nil {
					return err
				}
				count++
			}
			return nil
		}))
	}
	if s.dice.IntN(2) == 0 { // the node must also notice the loss without this record of the end
		s.must(os.RemoveAll(filepath.Join(s.data(node), "oncelog.raft", "end")))
	}
	s.note("  zeroed %d blocks of the Raft log of node %d", count, node)
}

// zeroAfterKill takes entries from a follower that it has acknowledged. The node may be unable to notice
// that by itself, so the other two stay up.
func (s *scene) zeroAfterKill() {
	s.settle()
	before := s.readRaftLog(s.follower)
	s.survive()
	s.stop(syscall.SIGKILL, s.follower)
	s.zeroRaftLog(s.follower, before)
	s.start(s.follower)
	s.survive()
	s.settle()
}

// zeroWithLaggard leaves acknowledged entries in the Raft log of the leader only, and starts the other two
// without it. The store of the follower proves that its log was longer, so they must not elect a leader
// that lacks the entries.
func (s *scene) zeroWithLaggard() {
	s.lead(s.leader)
	s.settle()
	s.stop(syscall.SIGKILL, s.third)
	before := s.readRaftLog(s.follower)
	s.survive()
	s.stop(syscall.SIGTERM, s.follower)
	s.stop(syscall.SIGKILL, s.leader)
	s.zeroRaftLog(s.follower, before)
	s.start(s.follower, s.third)
	s.sleep(5 * time.Second) // longer than some elections
	s.start(s.leader)
	s.survive()
	s.settle()
}
