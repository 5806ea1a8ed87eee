// Package spool keeps the bytes of slow transfers on the disk, so that they need no memory while the broker
// waits for a client.
//
// All transfers share one file, because a file for each would double the descriptors of a connection. The file
// consists of blocks, and each transfer has a Queue of them. The file is created for the first block, loses its
// name at once, and is closed with the last block. It is never synced, and nothing of it outlives the process.
//
// A request returns to memory when it is complete, and a response is sent from the spool.
//
// The kernel reports a failed write-back only to a sync, and a later read may then return the bytes of another
// client. Each block therefore has a checksum in memory, which is verified before its bytes are used.
//
// Transfers can hold passwords, records that TLS protects, and records that are erased later. A disk keeps the blocks
// of a deleted file, so all bytes are encrypted with a random key that exists only in memory.
package spool

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// BlockBytes is the size of a block.
const BlockBytes = 16 << 10

// fileName is the name that the file has for a moment. If a crash leaves it, the file is empty and is used again.
const fileName = layout.Spool

// growBlocks is the number of blocks by which the file may grow before the free space is checked again.
const growBlocks = 256

// Errors of a Queue, besides those of the file system.
var (
	ErrFull    = errors.New("no room is left for slow transfers")
	ErrDamaged = errors.New("the disk has returned other bytes than were written")
)

// Spool is safe for concurrent use.
type Spool struct {
	// Set by New.
	fs        vfs.FS
	dir       string
	blocksMax int32
	cipher    cipher.Block

	used   atomic.Int64  // blocks; written under mu
	nonces atomic.Uint64 // the last one that a block has got

	mu sync.Mutex // leaf; held while the file is created or the free space is read
	// Guarded by mu.
	file    vfs.File // nil while no block is used
	blocks  int32    // that the file has
	allowed int32    // up to which the file may grow without a check
	free    []int32
}

// New returns a spool whose file is in dir, and takes at most bytesMax and a quarter of the free space. It does
// no I/O. With a bytesMax of 0, the spool is always full.
func New(fsys vfs.FS, dir string, bytesMax int64) *Spool {
	var key [32]byte
	_, _ = rand.Read(key[:])          // It never fails.
	keyed, _ := aes.NewCipher(key[:]) // It fails only for a key of a wrong size.
	return &Spool{fs: fsys, dir: dir, blocksMax: int32(min(bytesMax/BlockBytes, 1<<30)), cipher: keyed}
}

// crypt encrypts or decrypts the bytes that a block has from a position on.
func (s *Spool) crypt(to, from []byte, b *block, pos int32) {
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[:], b.nonce)
	binary.BigEndian.PutUint64(counter[8:], uint64(pos/aes.BlockSize))
	stream := cipher.NewCTR(s.cipher, counter[:])
	stream.XORKeyStream(skipped[:], skipped[:pos%aes.BlockSize])
	stream.XORKeyStream(to, from)
}

// Used returns the bytes of the blocks that are in use.
func (s *Spool) Used() int64 { return s.used.Load() * BlockBytes }

// take returns an unused block, and the file, which stays open until the block is released.
func (s *Spool) take() (vfs.File, int32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.free) == 0 {
		if err := s.growLocked(); err != nil {
			return nil, 0, err
		}
	}
	last := len(s.free) - 1
	index := s.free[last]
	s.free = s.free[:last]
	s.used.Add(1)
	return s.file, index, nil
}

// growLocked adds a free block.
func (s *Spool) growLocked() error {
	if s.blocks >= s.allowed {
		most := s.limitLocked()
		if s.blocks >= most {
			return fmt.Errorf("%w: they take %d MiB in %s", ErrFull, int64(s.blocks)*BlockBytes>>20, s.dir)
		}
		s.allowed = min(most, s.blocks+growBlocks)
	}
	if s.file == nil {
		file, err := s.create()
		if err != nil {
			return err
		}
		s.file = file
	}
	s.free = append(s.free, s.blocks)
	s.blocks++
	return nil
}

// limitLocked returns how many blocks the file may have now. Most of the free space is left to the store.
func (s *Spool) limitLocked() int32 {
	if s.blocksMax == 0 {
		return 0
	}
	free, _ := vfs.Space(s.fs, s.dir)
	if free < 0 {
		return s.blocksMax
	}
	available := free/BlockBytes + int64(s.blocks)
	return int32(min(available/4, int64(s.blocksMax)))
}

func (s *Spool) create() (vfs.File, error) {
	name := filepath.Join(s.dir, fileName)
	file, err := s.fs.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := s.fs.Remove(name); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// release makes blocks available again. After the last one, it gives the space of the file back.
func (s *Spool) release(blocks []block) {
	if len(blocks) == 0 {
		return
	}
	var unused vfs.File
	s.mu.Lock()
	for _, b := range blocks {
		s.free = append(s.free, b.index)
	}
	if s.used.Add(-int64(len(blocks))) == 0 {
		unused = s.file
		s.file, s.free = nil, nil
		s.blocks, s.allowed = 0, 0
	}
	s.mu.Unlock()
	if unused != nil {
		_ = unused.Close() // Its bytes are no longer needed.
	}
}
