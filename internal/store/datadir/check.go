package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// CheckFile returns what is wrong with the content of a small file at the root, or why it cannot be read. It returns
// nil for a missing file. The manifest, Kafka's files and the files with records have readers that
// say more, so CheckFile has no check for them.
func CheckFile(fsys vfs.FS, dir, name string) error {
	err := checkFile(fsys, dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func checkFile(fsys vfs.FS, dir, name string) (err error) {
	switch name {
	case layout.Revision:
		return CheckRevision(fsys, dir)
	case layout.Receipt:
		_, err = ReadReceipt(fsys, dir)
		return err
	case layout.Epochs:
		_, err = leaderepoch.Read(fsys, dir)
		return err
	}
	check := contentChecks[layout.Root.Find(name).Name]
	if check == nil {
		return nil
	}
	content, err := vfs.ReadFile(fsys, filepath.Join(dir, name), RootFileMax)
	if err != nil {
		return err
	}
	return check(content)
}

var bootPattern = regexp.MustCompile(`^[0-9a-f]{32}( fsync)?\n$`)

// contentChecks has the checks that need only the content of a file, by the name of its row in package layout.
var contentChecks = map[string]func(content []byte) error{
	layout.Boot: func(b []byte) error {
		if !bootPattern.Match(b) {
			return errors.New("it has no boot id")
		}
		return nil
	},
	layout.Clock: func(b []byte) error {
		_, err := DecodeClock(b)
		return err
	},
	layout.Keys:    func(b []byte) error { return json.Unmarshal(b, new(struct{})) },
	layout.Refused: func(b []byte) error { return NewRefusals().decode(b) },
	layout.Verified: func(b []byte) error {
		if _, err := fmt.Sscan(string(b), new(int64)); err != nil {
			return errors.New("it does not begin with a time")
		}
		return nil
	},
	layout.Applied: func(b []byte) error {
		_, _, err := decodeApplied(b)
		return err
	},
}
