package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/vfs"
)

// endName is the file that records where the log ended after its last write.
const endName = "end"

// position is a place in a log. The end of a log only moves forwards, even when entries are replaced.
type position struct {
	sequence uint64 // of the file
	pos      int64
}

func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.sequence, other.sequence), cmp.Compare(p.pos, other.pos))
}

func (p position) before(other position) bool { return p.compare(other) < 0 }

// The content of that file is:
//
//	magic 8 | origin: replica 8, index 8, term 8 | sequence 8 | position 8 | CRC-32C 4
//
// Numbers are big-endian. The sequence is that of the newest file, and the position is the one after its last write. A
// missing or damaged file proves nothing. After a power loss under continuous writes, the file can be as old as the
// kernel's write-back interval.
const (
	endMagic = "raftend1"
	endBytes = 52
)

func appendEnd(b []byte, o Origin, p position) []byte {
	b = append(b, endMagic...)
	for _, v := range [...]uint64{o.Replica, o.Index, o.Term, p.sequence, uint64(p.pos)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return binary.BigEndian.AppendUint32(b, crc32c.Sum(b))
}

// endFile is the proof that a log was longer, if its last blocks have been lost or zeroed. The log
// itself cannot show that, because zeros look like space that was never written.
//
// The file is updated after each write is durable, so every version of it is a true lower bound. It is
// therefore synced only when the log pauses. After a process crash it is exact, and after a power loss
// it may be old.
type endFile struct {
	file    vfs.File // nil until the first update
	content [endBytes]byte
}

// createEnd creates that file if it is missing.
func (l *Log) createEnd() error {
	f, err := l.fsys.OpenFile(filepath.Join(l.dir, endName), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	if err = errors.Join(f.Close(), l.fsys.SyncDir(l.dir)); err == nil {
		l.setLacksEnd(false)
	}
	return err
}

func (l *Log) setLacksEnd(lacks bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.supply.lacksEnd = lacks; lacks {
		l.supply.due.ring()
	}
}

// recordEnd updates that file. It skips the update without space or descriptors, or until Supply has replaced a
// missing file, because the write of the log has succeeded.
func (l *Log) recordEnd(newest *file, durably bool) (err error) {
	e := &l.end
	if e.file == nil {
		var f vfs.File
		if f, err = l.fsys.OpenFile(filepath.Join(l.dir, endName), os.O_RDWR, 0); err == nil {
			e.file = f
		} else if errors.Is(err, fs.ErrNotExist) {
			l.setLacksEnd(true)
			return nil
		}
	}
	if err == nil {
		_, err = e.file.WriteAt(appendEnd(e.content[:0], newest.origin, position{newest.sequence, newest.end}), 0)
	}
	if err == nil && durably {
		err = e.file.Datasync()
	}
	return unlessNoRoom(err)
}

func (e *endFile) close() error {
	f := e.file
	if e.file = nil; f == nil {
		return nil
	}
	return closeFile(f)
}

// readEnd returns how far the log of a file once reached. A file that is missing, torn or from another log proves
// nothing, and gives the zero position.
func (l *Log) readEnd(newest *file) (position, error) {
	f, err := l.fsys.Open(filepath.Join(l.dir, endName))
	if errors.Is(err, fs.ErrNotExist) {
		l.setLacksEnd(true)
		return position{}, nil
	} else if err != nil {
		return position{}, err
	}
	defer f.Close()
	var b [endBytes]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && err != io.EOF {
		return position{}, err
	}
	reached := position{binary.BigEndian.Uint64(b[32:]), int64(binary.BigEndian.Uint64(b[40:]))}
	if !bytes.Equal(b[:], appendEnd(nil, newest.origin, reached)) {
		return position{}, nil
	}
	return reached, nil
}

// checkEnd returns an ErrDamaged if the log once reached beyond the end of its newest file.
func checkEnd(newest *file, reached position) error {
	if (position{newest.sequence, newest.end}).before(reached) {
		return fmt.Errorf("%w: %s cannot be read beyond position %d, but later writes were durable", ErrDamaged, newest.Name(), newest.end)
	}
	return nil
}
