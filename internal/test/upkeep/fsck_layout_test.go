package upkeep

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// garbage is the content of no file. Its backslash makes it an invalid properties file too.
var garbage = bytes.Repeat([]byte("garbage\\u\xff\n"), 40)

// rowRecords is the number of records that withMostFiles leaves in each topic.
const rowRecords = 30

// withMostFiles returns a store that has as many kinds of files as ordinary use gives it: after a clean stop, after a
// kill, and as it was earlier.
func withMostFiles(t *testing.T) (closed, killed, older *vfs.Mem) {
	d := &directory{T: t, mem: vfs.NewMem()}
	now := time.Now()
	o := oncelog.Options{SegmentBytes: 700, Now: func() time.Time { return now }}
	topics := map[string]oncelog.TopicConfig{"own": {Cleanup: oncelog.CleanupCompact}, "quick": {Durability: oncelog.DurabilityOS}}
	for round := range 3 {
		s := d.open(o)
		for _, name := range []string{"own", "quick"} {
			d.tp = oncelog.TopicPartition{Topic: name}
			if round == 0 {
				d.ok(s.CreateTopic(t.Context(), name, topics[name]))
			}
			for i := range rowRecords / 3 {
				d.put(s, fmt.Sprint(round, "-", i), []byte("value"))
			}
		}
		if round == 1 {
			_, err := s.Compact(t.Context(), oncelog.TopicPartition{Topic: "own"}, oncelog.CompactOptions{})
			d.ok(err)
			older = d.mem.KillClone()
		}
		killed = d.mem.KillClone()
		now = now.Add(time.Hour)
		d.ok(s.Close(t.Context()))
	}
	return d.mem, killed, older
}

// rowCase is a directory in which the file of one row has come to harm.
type rowCase struct {
	*directory
	row       layout.Entry
	file      string // its path
	isGarbage bool
	isInUse   bool // the directory had the file before
}

// Each row goes through being missing, garbage and an older copy, and then through verify, open, repair and backup.
// The rows of a cluster node get as far as verify, because only the node opens its directory.
func TestLayout_EveryRow(t *testing.T) {
	sample.Slow(t)
	closed, killed, older := withMostFiles(t)
	for _, row := range slices.Concat(layout.Root, layout.Segment, layout.Partition) {
		if row.IsDir() {
			continue
		}
		file := path.Join(dir, exampleName(row))
		if !slices.Contains(layout.Root, row) {
			file = path.Join(dir, "own-0", exampleName(row))
		}
		for state, origin := range map[string]*vfs.Mem{"closed": closed, "killed": killed} {
			for _, harm := range []string{"missing", "garbage", "older"} {
				t.Run(row.Name+"/"+state+"/"+harm, func(t *testing.T) {
					d := &directory{T: t, mem: origin.KillClone(), tp: oncelog.TopicPartition{Topic: "own"}}
					c := &rowCase{directory: d, row: row, file: file, isGarbage: harm == "garbage"}
					if c.harm(harm, older) {
						c.run()
					}
				})
			}
		}
	}
}

// exampleName returns a name that a row stands for.
func exampleName(row layout.Entry) string {
	name := strings.NewReplacer("<base>", fmt.Sprintf("%020d", 0), "<offset>", fmt.Sprintf("%020d", 20)).Replace(row.Name)
	return regexp.MustCompile(`<\w+>`).ReplaceAllString(name, "1")
}

// harm changes the file, and reports whether that has made a difference.
func (c *rowCase) harm(how string, older *vfs.Mem) bool {
	content, err := vfs.ReadFile(c.mem, c.file, 1<<30)
	c.isInUse = err == nil
	switch how {
	case "missing":
		c.ok(datadir.RemoveFile(c.mem, c.file))
		return c.isInUse
	case "older":
		old, err := vfs.ReadFile(older, c.file, 1<<30)
		if err != nil || !c.isInUse || bytes.Equal(old, content) {
			return false
		}
		c.ok(vfs.Replace(c.mem, c.file, old))
		return true
	}
	c.ok(vfs.Replace(c.mem, c.file, garbage))
	return c.isInUse || c.row.Holds != layout.Records // Files with records count only while they are in use.
}

func (c *rowCase) run() {
	row := c.row
	found := c.findings()
	isReported := slices.ContainsFunc(found, func(f log.Finding) bool {
		isAboutFile := strings.Contains(f.File+f.Text, path.Base(c.file))
		return isAboutFile && (f.Severity != log.SeverityNote || row.Holds == layout.Derived)
	})
	// After a crash, the bytes of an index that are not valid may belong to batches above the recovery point.
	mayBeTorn := slices.Contains(layout.Segment, row) && row.Holds == layout.Derived && !datadir.Read(c.mem, dir, "").Clean
	if c.isGarbage && !mayBeTorn && isReported != (row.Damage != layout.Unchecked) {
		c.Errorf("the row has the damage %d, and verify finds %+v", row.Damage, found)
	}
	isOfNode := row.Keeper == layout.ByNode || row.Name == layout.Failover // That file outlasts the detach in a failover.
	if isOfNode || (row.Keeper == layout.ByLog && row.Damage == layout.Fatal) {
		return
	}
	// Only harm to records or to a file whose damage is fatal may cost records, or need a repair.
	isHarmless := row.Holds != layout.Records && row.Damage != layout.Fatal
	s, err := c.openWhole()
	switch {
	case err == nil && c.isGarbage && row.Damage == layout.Fatal:
		c.Error("the store serves as if nothing had happened")
	case err != nil && isHarmless:
		c.Fatalf("the store does not serve all records: %v", err)
	case err != nil:
		_, err = oncelog.Repair(c.Context(), dir, oncelog.RepairOptions{FS: c.mem, Apply: true})
		c.ok(err)
		s = c.open(oncelog.Options{})
		_, err = c.appendOne(s)
		c.ok(err)
	}
	if c.isGarbage && row.Backup != layout.Copied && !c.isInUse { // It may appear while the backup lists the directory.
		c.ok(vfs.Replace(c.mem, c.file, garbage))
	}
	c.checkBackup(s)
	c.ok(s.Close(c.Context()))
}

// findings returns all that verify reports about the root and the partition.
func (c *rowCase) findings() (found []log.Finding) {
	add := func(_ string, f log.Finding) { found = append(found, f) }
	unreadable := func(file string, err error) {
		add("", log.Finding{Severity: log.SeverityDamage, File: file, Text: err.Error()})
	}
	v := fsck.Verifier{FS: c.mem, Dir: dir, Found: add, Unreadable: unreadable, CheckNode: nodefile.Check}
	v.ReadRoot()
	v.CheckMeta()
	v.CheckMissing(func(oncelog.TopicPartition) bool { return false })
	report, err := v.Partition(c.Context(), c.path(""), c.tp, nil)
	if err != nil {
		unreadable("", err)
	}
	return append(found, report.Findings...)
}

// openWhole opens the store, and returns an error unless that serves all records.
func (c *rowCase) openWhole() (*oncelog.Store, error) {
	s, err := oncelog.Open(dir, oncelog.Options{FS: c.mem, Manual: true, JournalBytes: 256 << 10, TailBytes: 256 << 10})
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"own", "quick"} {
		reader := &directory{T: c.T, tp: oncelog.TopicPartition{Topic: name}}
		if keys, err := reader.keys(s); err != nil || len(keys) != rowRecords {
			return nil, errors.Join(fmt.Errorf("%s has %d records", name, len(keys)), err, s.Close(c.Context()))
		}
	}
	return s, nil
}

// checkBackup requires that a backup has the bytes of the file exactly if the row says that it copies them.
func (c *rowCase) checkBackup(s *oncelog.Store) {
	c.ok(s.Snapshot(c.Context(), "backup"))
	original, _ := vfs.ReadFile(c.mem, c.file, 1<<30)
	copied, err := vfs.ReadFile(c.mem, path.Join("backup", strings.TrimPrefix(c.file, dir)), 1<<30)
	switch c.row.Backup {
	case layout.Copied:
		if !bytes.Equal(original, copied) {
			c.Errorf("the backup has %q, and the store %q", copied, original)
		}
	case layout.Omitted:
		if err == nil && c.row.Name != layout.Lock { // The backup is locked while it is written.
			c.Error("the backup has the file")
		}
	case layout.Written:
		isEvidence := c.row.Holds == layout.Records || c.row.Name == layout.CleanerOffsets // It shows that a cleaner has run.
		if bytes.Equal(copied, garbage) && !isEvidence {
			c.Error("the backup has the damaged file")
		}
	}
}

// A restore meets each entry at the root in its target.
func TestLayout_RestoreTarget(t *testing.T) {
	for _, row := range layout.Root {
		t.Run(row.Name, func(t *testing.T) {
			d := &directory{T: t, mem: vfs.NewMem()}
			d.ok(d.mem.Mkdir(dir, 0o755))
			d.ok((&datadir.Manifest{}).Write(d.mem, dir))
			entry := path.Join(dir, exampleName(row))
			if row.IsDir() {
				d.ok(d.mem.Mkdir(entry, 0o755))
			} else if row.Name != layout.Manifest {
				d.ok(vfs.Replace(d.mem, entry, garbage))
			}
			r := catalog.Restoration{FS: d.mem, Now: time.Now, Parallelism: 1, Fill: func(string) error { return nil },
				Manifest: &datadir.Manifest{}}
			err := r.Write(t.Context(), "a bucket", dir)
			if isRefused := errors.Is(err, oncelog.ErrSnapshotTarget); isRefused != (row.Restore == layout.Refuses) {
				t.Fatalf("the restore returns %v", err)
			} else if !isRefused {
				d.ok(err)
			}
			content, _ := vfs.ReadFile(d.mem, entry, 1<<20)
			_, missing := d.mem.Stat(entry)
			stays := bytes.Equal(content, garbage) || (missing == nil && (row.IsDir() || row.Name == layout.Lock))
			if stays == (row.Restore == layout.Removes) {
				t.Errorf("the row has the reaction %d, and the entry stays: %v", row.Restore, stays)
			}
		})
	}
}
