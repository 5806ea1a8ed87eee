package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Contents is a listing of a directory. It determines what kind of directory it is. The name
// does not, because log directories can have names like data-0.
type Contents struct {
	Partitions []topic.Partition // directories with the name of a partition, including some links
	pending    []string          // directories of unfinished changes by Kafka
	others     []string          // all other directories
	Inner      []string          // log directories with the name of a partition
	RootFiles  bool              // there are files of the root of a log directory
	files      bool              // there are files of a partition
	member     error             // it belongs to a node of a cluster, whose log may have records that the partitions lack
}

// isRootFile reports whether a file shows that its directory is a log directory. Files without content that a store
// reads do not, because any directory may have a lock.
func isRootFile(name string) bool {
	return layout.Root.Has(name) && layout.Root.Find(name).Holds != layout.Nothing
}

// pendingSuffixes are suffixes of directories that Kafka will remove, claim, or move to another
// name.
var pendingSuffixes = []string{"-delete", "-stray", "-future"}

// ListContents lists a directory. The error includes advice.
func ListContents(fsys vfs.FS, dir string) (*Contents, error) {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("%s is a file; name a log directory", dir)
	}
	if err != nil {
		return nil, ui.Unreadable(dir, err)
	}
	c := &Contents{}
	for _, e := range entries {
		name := e.Name()
		if !IsDirectory(fsys, dir, e) {
			_, ours := segment.ParseName(name)
			c.files = c.files || ours || layout.Partition.Has(name)
			c.RootFiles = c.RootFiles || isRootFile(name)
			continue
		}
		tp, err := topic.ParseDir(name)
		switch {
		case err == nil:
			c.Partitions = append(c.Partitions, tp)
		case slices.ContainsFunc(pendingSuffixes, func(s string) bool { return strings.HasSuffix(name, s) }):
			c.pending = append(c.pending, name)
		default:
			c.others = append(c.others, name)
		}
	}
	slices.SortFunc(c.Partitions, topic.Partition.Compare)
	if c.RootFiles {
		c.member = memberRefusal(fsys, dir, false)
	} else { // the disks of a broker can also be named kafka-0 and kafka-1
		c.Partitions = slices.DeleteFunc(c.Partitions, func(tp topic.Partition) bool {
			inner := IsLogDirectory(fsys, filepath.Join(dir, tp.String()))
			if inner {
				c.Inner = append(c.Inner, tp.String())
			}
			return inner
		})
	}
	return c, nil
}

// RefuseMember returns an error if the partitions in dir are those of a running or crashed member.
func RefuseMember(fsys vfs.FS, dir string) error { return memberRefusal(fsys, dir, false) }

// memberRefusal returns an error if dir is that of a running or crashed member of a cluster. For a
// command that writes, any member counts.
func memberRefusal(fsys vfs.FS, dir string, writes bool) error {
	err := datadir.RefuseMember(fsys, dir, nil, writes)
	if err == nil {
		err = node.RefuseUntracked(fsys, dir)
	}
	if errors.Is(err, datadir.ErrMember) {
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil // the reader of the directory reports what else is wrong with it
}

// IsLogDirectory reports whether a directory with the name of a partition is a log directory.
func IsLogDirectory(fsys vfs.FS, dir string) bool {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return false // reading it reports the reason
	}
	found := false
	for _, e := range entries {
		if isLogFile(e) {
			return false
		}
		_, err := topic.ParseDir(e.Name())
		found = found || isRootFile(e.Name()) || err == nil && IsDirectory(fsys, dir, e)
	}
	return found
}

// Refusal returns why a directory is not a log directory, with advice, or nil if it is one.
func (c *Contents) Refusal(dir string) error {
	switch {
	case c.member != nil:
		return c.member
	case c.IsPartition():
		return fmt.Errorf("%s is the directory of a partition; name the log directory that it lies in", dir)
	case !c.IsLogDirectory() && len(c.Inner) > 0:
		return fmt.Errorf("%s holds log directories, not partitions; name one of them: %s", dir, ui.JoinSome(c.Inner))
	case !c.IsLogDirectory():
		return fmt.Errorf("%s is not a log directory: it has no partition (a directory topic-number)", dir)
	}
	return nil
}

// IsDirectory reports whether an entry is a directory or, as in Kafka, a link to one.
func IsDirectory(fsys vfs.FS, dir string, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := fsys.Stat(filepath.Join(dir, e.Name()))
	return err == nil && info.IsDir()
}

func isLogFile(e fs.DirEntry) bool {
	n, ok := segment.ParseName(e.Name())
	return ok && n.Kind == segment.KindLog && !e.IsDir()
}

// IsPartition reports whether it is the directory of a partition.
func (c *Contents) IsPartition() bool { return c.files && !c.RootFiles }

// IsLogDirectory reports whether it is a log directory.
func (c *Contents) IsLogDirectory() bool {
	return !c.IsPartition() && (c.RootFiles || len(c.Partitions) > 0)
}

// pendingOf reports whether there is an unfinished change of a partition.
func (c *Contents) pendingOf(tp topic.Partition) bool {
	return slices.ContainsFunc(c.pending, func(name string) bool { return strings.HasPrefix(name, tp.String()+".") })
}

// Absent returns an error that lists what exists instead of a partition, or of a topic if the
// index is −1.
func (c *Contents) Absent(dir string, want topic.Partition) error {
	var topics, partitions []string
	for _, tp := range c.Partitions {
		topics = append(topics, tp.Topic)
		if tp.Topic == want.Topic {
			partitions = append(partitions, strconv.Itoa(int(tp.Index)))
		}
	}
	if len(partitions) > 0 {
		return fmt.Errorf("topic %q has no partition %d in %s, only %s", want.Topic, want.Index, dir, ui.JoinSome(partitions))
	}
	if len(topics) == 0 {
		return fmt.Errorf("no topic %q in %s, nor any other", want.Topic, dir)
	}
	return fmt.Errorf("no topic %q in %s, only %s", want.Topic, dir, ui.JoinSome(slices.Compact(topics)))
}
