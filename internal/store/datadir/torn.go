package datadir

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TornFile exists in a detached store whose partitions may not be as of one instant, so that transactions may be
// incomplete. Each line says what is missing. The records do not show that, so the file stays until the operator
// removes it.
const TornFile = layout.Torn

// ReadTorn returns the lines of TornFile, or nil if there is none.
func ReadTorn(fsys vfs.FS, dir string) ([]string, error) {
	var flaws Flaws
	content := strings.TrimSpace(string(flaws.Read(fsys, dir, TornFile)))
	if content == "" {
		return nil, flaws.Unreadable()
	}
	return strings.Split(content, "\n"), nil
}

// AddTorn durably adds the lines to TornFile that it does not have yet.
func AddTorn(fsys vfs.FS, dir string, lines ...string) error {
	if len(lines) == 0 {
		return nil
	}
	all, err := ReadTorn(fsys, dir)
	if err != nil {
		return err
	}
	old := slices.Sorted(slices.Values(all))
	for _, line := range lines {
		line = strings.ReplaceAll(line, "\n", "; ")
		if _, known := slices.BinarySearch(old, line); !known {
			all = append(all, line)
		}
	}
	return vfs.Replace(fsys, filepath.Join(dir, TornFile), []byte(strings.Join(all, "\n")+"\n"))
}
