package leaderepoch

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// File is the name of the table at the root of a data directory. It is text: the xxHash64 of all
// later lines, the version, and a line for each partition.
//
//	5f0c3a1e9b7d2468
//	1
//	orders 0 yb2Xk0nRQ1eWmP3sT7uVgA 4 1500 3 0
//
// The hash has 16 hexadecimal digits. A line has topic, partition, topic id, and Epoch, Start, After and Need of its
// Entry. Need is 0 for no, 1 after a loss, and 2 in a backup.
const File = layout.Epochs

const (
	version    = "1"
	lineFormat = "%s %d %s %d %d %d %d\n"
	fileMax    = 256 << 20 // enough for some million partitions
)

// ErrDamaged reports that the file cannot be used. Then nothing is known of the epochs that
// clients have seen, as in a copy.
var ErrDamaged = errors.New("the table of leader epochs is damaged")

// Key names a partition. A topic that is created again has another ID.
type Key struct {
	topic.Partition
	ID checkpoint.TopicID
}

// Table has the partitions of a directory that began a new epoch, or must begin one.
type Table map[Key]Entry

// Read reads the table of a directory. It is empty if there is no file, and with an error.
// Errors: ErrDamaged, those of the file system.
func Read(fsys vfs.FS, dir string) (Table, error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, File), fileMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Table{}, nil
	case errors.Is(err, vfs.ErrTooLarge):
		return Table{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	case err != nil:
		return Table{}, err
	}
	t, err := decode(b)
	if err != nil {
		return Table{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return t, nil
}

func checksum(b []byte) string { return fmt.Sprintf("%016x", xxhash.Sum64(b)) }

func decode(b []byte) (Table, error) {
	sum, body, _ := bytes.Cut(b, []byte("\n"))
	if string(sum) != checksum(body) {
		return nil, errors.New("the checksum does not match")
	}
	lines, ok := strings.CutPrefix(string(body), version+"\n")
	if !ok {
		return nil, errors.New("its version is not " + version)
	}
	t := Table{}
	for line := range strings.Lines(lines) {
		var k Key
		var e Entry
		var id string
		_, err := fmt.Sscanf(line, lineFormat, &k.Topic, &k.Index, &id, &e.Epoch, &e.Start, &e.After, &e.Need)
		if err == nil {
			k.ID, err = checkpoint.ParseTopicID(id)
		}
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", len(t)+1, err)
		}
		t[k] = e
	}
	return t, nil
}

// Write replaces the table of a directory durably.
func (t Table) Write(fsys vfs.FS, dir string) error {
	body := []byte(version + "\n")
	for _, k := range slices.SortedFunc(maps.Keys(t), compareKeys) {
		e := t[k]
		body = fmt.Appendf(body, lineFormat, k.Topic, k.Index, k.ID, e.Epoch, e.Start, e.After, e.Need)
	}
	if err := vfs.Replace(fsys, filepath.Join(dir, File), append([]byte(checksum(body)+"\n"), body...)); err != nil {
		return fmt.Errorf("write the new leader epochs: %w", err)
	}
	return nil
}

func compareKeys(a, b Key) int {
	if c := a.Compare(b.Partition); c != 0 {
		return c
	}
	return bytes.Compare(a.ID[:], b.ID[:])
}

// Require makes a partition begin a new epoch when its log is loaded.
func (t Table) Require(k Key, n Need) {
	if e := t[k]; n > e.Need {
		e.Need = n
		t[k] = e
	}
}

// Lose records durably that partitions of a directory, which is not open, are about to lose
// records.
func Lose(fsys vfs.FS, dir string, keys []Key) error {
	if len(keys) == 0 {
		return nil
	}
	t, err := Read(fsys, dir)
	if errors.Is(err, ErrDamaged) {
		return nil // the damage makes all partitions begin a new epoch
	}
	if err != nil {
		return err
	}
	for _, k := range keys {
		t.Require(k, NeedLost)
	}
	return t.Write(fsys, dir)
}
