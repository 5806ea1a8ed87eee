package logdir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// PointsName is the name of the file with the points in the directory of a log.
const PointsName = layout.LogPoints

// Points is the content of that file.
type Points struct {
	LogStart, RecoveryPoint, HighWatermark int64
	// Replicated is set if the records above the high watermark may not be committed.
	Replicated bool
	// Closed is set if the writer has ended at the recovery point. Any later record is from another program.
	Closed bool
}

// HasOnlyStart reports whether the points say nothing about the end of the log.
func (p Points) HasOnlyStart() bool { return p.Closed && p.RecoveryPoint == 0 }

// PointsFile is the file with the points of one log. It is not safe for concurrent use.
//
// The file has the same line twice, each at the start of a block of its own:
//
//	oncelog points 1 start=7 recovery=10 watermark=10 replicated=false closed=true crc32c=be400511
//
// A block has 4,096 bytes. It is filled up with spaces and ends with a line feed. The first valid block is used. The
// fields are the version and those of Points. The checksum covers the text before the space that precedes crc32c.
// Without the file, the log starts at its first segment and is checked from there. If neither block is valid, the log
// does not open until the file is restored or removed.
//
// A store that finds the file takes over its points. It then sets the recovery point in the file to 0, and removes the
// file once its own checkpoint files have the log start. In the other direction, a log on its own reads the checkpoint
// files of the data directory around it.
//
// Write overwrites and syncs one block after the other. A crash can therefore tear only one of them, and damage to one
// of them loses nothing. Replacing the file would be simpler, but it needs free space, and a new log start must be
// recorded before segments can be removed from a full disk.
type PointsFile struct {
	fs   vfs.FS
	path string

	Found  bool   // The file exists.
	Points Points // The points that were read or written last.

	isIntact  bool // Both blocks are valid, so either of them may be overwritten.
	isDurable bool // This process has synced Points.
}

const (
	blockBytes = 4096
	blocks     = 2

	lineVersion = 1
	lineHead    = "oncelog points %d"
	lineFields  = lineHead + " start=%d recovery=%d watermark=%d replicated=%t closed=%t"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ReadPoints reads the points in the directory of a log. A missing file is no error. If neither block is valid,
// the error wraps storage.ErrCorrupt.
func ReadPoints(fsys vfs.FS, dir string) (*PointsFile, error) {
	f := &PointsFile{fs: fsys, path: filepath.Join(dir, PointsName)}
	content, err := vfs.ReadFile(fsys, f.path, blocks*blockBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
		return nil, err
	}
	cut := min(len(content), blockBytes)
	first, isFirstValid := decode(content[:cut])
	second, isSecondValid := decode(content[cut:])
	switch {
	case isFirstValid:
		f.Points = first
	case isSecondValid:
		f.Points = second
	default:
		return nil, f.whyInvalid(content)
	}
	f.Found = true
	f.isIntact = isFirstValid && isSecondValid
	return f, nil
}

// whyInvalid explains a file without a valid block.
func (f *PointsFile) whyInvalid(content []byte) error {
	var version int
	_, err := fmt.Sscanf(string(content), lineHead, &version)
	if err == nil && version > lineVersion {
		return fmt.Errorf("%s has version %d, which a later release wrote: open the log with that release", f.path, version)
	}
	return fmt.Errorf("%w: %s cannot be read: restore the file, or remove it; without it, deleted records "+
		"of the first segment reappear, and the next recovery takes damage for a torn tail", storage.ErrCorrupt, f.path)
}

// encode returns one block.
func encode(p Points) []byte {
	block := make([]byte, 0, blockBytes)
	block = fmt.Appendf(block, lineFields, lineVersion, p.LogStart, p.RecoveryPoint, p.HighWatermark, p.Replicated, p.Closed)
	block = fmt.Appendf(block, " crc32c=%08x", crc32.Checksum(block, castagnoli))
	block = append(block, bytes.Repeat([]byte{' '}, blockBytes-1-len(block))...)
	return append(block, '\n')
}

// decode returns the points of a block, if encode has made that block.
func decode(block []byte) (p Points, isValid bool) {
	var version int
	_, err := fmt.Sscanf(string(block), lineFields, &version, &p.LogStart, &p.RecoveryPoint, &p.HighWatermark, &p.Replicated, &p.Closed)
	if err != nil || min(p.LogStart, p.RecoveryPoint, p.HighWatermark) < 0 {
		return Points{}, false
	}
	return p, bytes.Equal(block, encode(p))
}

// IsDurable reports whether the disk is known to have Points.
func (f *PointsFile) IsDurable() bool { return f.isDurable }

// Write makes p durable. After an error the file has either p or the earlier points.
func (f *PointsFile) Write(p Points) error {
	if f.isDurable && p == f.Points {
		return nil
	}
	var err error
	if f.isIntact {
		err = vfs.SyncCause(f.overwrite(encode(p))) // After an error, the next call writes a new file.
	} else {
		err = vfs.Replace(f.fs, f.path, bytes.Repeat(encode(p), blocks))
	}
	f.isDurable = err == nil
	if vfs.IsOutOfFiles(err) { // Nothing was written to the file.
		return err
	}
	f.isIntact = err == nil
	if err == nil {
		f.Found = true
		f.Points = p
	}
	return err
}

func (f *PointsFile) overwrite(block []byte) error {
	file, err := f.fs.OpenFile(f.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for i := int64(0); i < blocks && err == nil; i++ {
		_, err = file.WriteAt(block, i*blockBytes)
		if err == nil {
			err = file.Datasync()
		}
	}
	return errors.Join(err, file.Close())
}

// Remove removes the file durably.
func (f *PointsFile) Remove() error {
	if err := f.fs.Remove(f.path); err != nil {
		return err
	}
	*f = PointsFile{fs: f.fs, path: f.path}
	return f.fs.SyncDir(filepath.Dir(f.path))
}
