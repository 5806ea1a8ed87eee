package log

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// put creates or replaces a file, remove removes it.
func (s *still) put(name string, content []byte) {
	path := filepath.Join(s.dir, name)
	if s.files[path] == nil {
		s.names = append(slices.Clone(s.names), stillEntry{name: name})
	}
	s.files[path] = &stillFile{info: stillEntry{name: name, size: int64(len(content))}, content: content}
}

func (s *still) remove(name string) {
	delete(s.files, filepath.Join(s.dir, name))
	s.names = slices.DeleteFunc(slices.Clone(s.names), func(e fs.DirEntry) bool { return e.Name() == name })
}

func (s *still) content(name string) []byte { return s.files[filepath.Join(s.dir, name)].content }

// last returns the name of the last file with that suffix.
func (s *still) last(suffix string) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.files)), func(n string) bool { return !strings.HasSuffix(n, suffix) })
	return filepath.Base(names[len(names)-1])
}

type stillEntry struct {
	fs.FileInfo
	name string
	size int64
	dir  bool
}

func (e stillEntry) Name() string               { return e.name }
func (e stillEntry) IsDir() bool                { return e.dir }
func (e stillEntry) Type() fs.FileMode          { return 0 }
func (e stillEntry) Size() int64                { return e.size }
func (e stillEntry) Sys() any                   { return nil }
func (e stillEntry) Info() (fs.FileInfo, error) { return e, nil }

// TestVerify_Findings changes the directory of a partition that Kafka closed, and checks what
// Verify finds.
func TestVerify_Findings(t *testing.T) {
	for _, c := range []struct {
		name     string
		of       string // default: epochs/data/ep-0
		unclean  bool   // without the clean mark, with recovery point 40
		do       func(t *testing.T, s *still, o *Options)
		severity Severity
		kind     string
		text     string
		also     bool // it contradicts other files, which is damage too
	}{
		{name: "segment lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove("00000000000000000035.log")
		}, severity: SeverityDamage, kind: FindingOffsets, text: "offsets 35 to 67 are missing before the segment"},
		{name: "last segment lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove("00000000000000000068.log")
		}, severity: SeverityDamage, kind: FindingSnapshot, text: "the snapshot is of offset 87, the log ends at 68: what lies between is lost"},
		{name: "last batch lost", do: func(t *testing.T, s *still, _ *Options) {
			b := s.content("00000000000000000068.log")
			pos := 0
			for at := 0; at < len(b); {
				size, _ := batch.Frame(b[at:])
				pos, at = at, at+int(size)
			}
			s.put("00000000000000000068.log", b[:pos])
		}, severity: SeverityDamage, kind: FindingPoints, text: "the recorded recovery point is 87, the log ends at"},
		{name: "zeros behind a closed log", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000068.log", append(slices.Clone(s.content("00000000000000000068.log")), make([]byte, 100)...))
		}, severity: SeverityDamage, kind: FindingBatch, text: "zeros; nothing readable follows"},
		{name: "zeros behind an open log", unclean: true, do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000068.log", append(slices.Clone(s.content("00000000000000000068.log")), make([]byte, 100)...))
		}, severity: SeverityNote, kind: FindingTail, text: "100 zero bytes follow the last batch"},
		{name: "torn", unclean: true, do: func(t *testing.T, s *still, _ *Options) {
			b := s.content("00000000000000000068.log")
			s.put("00000000000000000068.log", b[:len(b)-9])
		}, severity: SeverityNote, kind: FindingTail, text: "torn tail of"},
		{name: "torn below the recovery point", unclean: true, do: func(t *testing.T, s *still, o *Options) {
			o.host.Points.RecoveryPoint = 87
			b := s.content("00000000000000000068.log")
			s.put("00000000000000000068.log", b[:len(b)-9])
		}, severity: SeverityDamage, kind: FindingBatch, text: "nothing readable follows"},
		{name: "bad with whole batches behind it", unclean: true, do: func(t *testing.T, s *still, _ *Options) {
			s.content("00000000000000000068.log")[70] ^= 4
		}, severity: SeverityWarning, kind: FindingTail, text: "readable again at byte"},
		{name: "segments behind what recovery cuts", unclean: true, do: func(t *testing.T, s *still, _ *Options) {
			b := s.content("00000000000000000035.log")
			b[len(b)-1] ^= 1
		}, severity: SeverityWarning, kind: FindingTail, text: "and 1 later segments, and keeps a copy"},
		{name: "recovery point beyond the end", unclean: true, do: func(t *testing.T, s *still, o *Options) {
			o.host.Points.RecoveryPoint = 99
		}, severity: SeverityNote, kind: FindingPoints, text: "the recorded recovery point is 99, the log ends at 87: recovery corrects it"},
		{name: "log start beyond the end", do: func(t *testing.T, s *still, o *Options) {
			o.host.Points.LogStart = 99
		}, severity: SeverityDamage, kind: FindingPoints, text: "opening the log deletes all of it"},
		{name: "offset index lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove("00000000000000000035.index")
		}, severity: SeverityWarning, kind: FindingOffsetIndex, text: "the index is missing"},
		{name: "time index not finished", do: func(t *testing.T, s *still, _ *Options) {
			b := s.content("00000000000000000035.timeindex")
			s.put("00000000000000000035.timeindex", b[:len(b)-12])
		}, severity: SeverityDamage, kind: FindingTimeIndex, text: "is not the last entry"},
		{name: "transaction index lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove("00000000000000000035.txnindex")
		}, severity: SeverityDamage, kind: FindingTxnIndex, text: "has no entry"},
		{name: "transaction index of another segment", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000035.txnindex", s.content("00000000000000000068.txnindex"))
		}, severity: SeverityDamage, kind: FindingTxnIndex, text: "the segment ends at offset 68"},
		{name: "index without its log", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000099.index", nil)
		}, severity: SeverityNote, kind: FindingFile, text: "an index without its log"},
		{name: "snapshot at the end lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove("00000000000000000087.snapshot")
		}, severity: SeverityDamage, kind: FindingSnapshot, text: "a clean stop leaves a snapshot at the log end, which is 87"},
		{name: "all snapshots lost", do: func(t *testing.T, s *still, _ *Options) {
			for strings.Contains(strings.Join(slices.Collect(maps.Keys(s.files)), " "), ".snapshot") {
				s.remove(s.last(".snapshot"))
			}
		}, severity: SeverityWarning, kind: FindingSnapshot, text: "Kafka would forget all producers"},
		{name: "all snapshots and the head lost", do: func(t *testing.T, s *still, _ *Options) {
			for strings.Contains(strings.Join(slices.Collect(maps.Keys(s.files)), " "), ".snapshot") {
				s.remove(s.last(".snapshot"))
			}
			s.remove("00000000000000000000.log")
		}, severity: SeverityDamage, kind: FindingSnapshot, text: "sequences and epochs of its producers are lost"},
		{name: "snapshot of another offset", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000068.snapshot", s.content("00000000000000000035.snapshot"))
		}, severity: SeverityDamage, kind: FindingSnapshot, text: "the snapshot says epoch"},
		{name: "epochs lost", do: func(t *testing.T, s *still, _ *Options) {
			s.remove(layout.LeaderEpochs)
		}, severity: SeverityNote, kind: FindingEpochs, text: "there is no file of leader epochs"},
		{name: "epochs not readable", do: func(t *testing.T, s *still, _ *Options) {
			s.put(layout.LeaderEpochs, []byte("0\n2\n0 0\n"))
		}, severity: SeverityDamage, kind: FindingEpochs, text: "line 4"},
		{name: "epochs out of order", do: func(t *testing.T, s *still, _ *Options) {
			s.put(layout.LeaderEpochs, []byte("0\n2\n4 0\n3 20\n"))
		}, severity: SeverityDamage, kind: FindingEpochs, text: "out of order"},
		{name: "epochs of another log", do: func(t *testing.T, s *still, _ *Options) {
			s.put(layout.LeaderEpochs, []byte("0\n1\n7 0\n"))
		}, severity: SeverityDamage, kind: FindingEpochs, text: layout.LeaderEpochs + " says 7"},
		{name: "no topic id", do: func(t *testing.T, s *still, _ *Options) {
			s.put("partition.metadata", []byte("version: 0\ntopic_id: x"))
		}, severity: SeverityDamage, kind: FindingFile, text: "topic id"},
		{name: "cut tail kept", do: func(t *testing.T, s *still, _ *Options) {
			s.put(segment.CutName(68, 5), []byte("x"))
		}, severity: SeverityNote, kind: FindingFile, text: "a torn tail that a recovery cut and kept"},
		{name: "swap", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000035.index.deleted", nil)
		}, severity: SeverityNote, kind: FindingFile, text: "left over; opening the log removes it"},
		{name: "foreign file", do: func(t *testing.T, s *still, _ *Options) {
			s.put("notes.txt", nil)
		}, severity: SeverityNote, kind: FindingFile, text: "belongs to no log"},
		{name: "marker of no kind", do: func(t *testing.T, s *still, _ *Options) {
			s.put("00000000000000000068.log", badMarker(t, s.content("00000000000000000068.log")))
		}, severity: SeverityWarning, kind: FindingTransaction, text: "the control record cannot be read", also: true},
		{name: "leader would have refused", of: "plain/data/refused-0", do: func(*testing.T, *still, *Options) {},
			severity: SeverityWarning, kind: FindingRecords, text: "producer id 7000 without an epoch"},
		{name: "consumers skip", of: "plain/data/refused-deltas-0", do: func(*testing.T, *still, *Options) {},
			severity: SeverityWarning, kind: FindingRecords, text: "record 1 has offset delta 0 where 1 follows"},
	} {
		t.Run(c.name, func(t *testing.T) {
			of := c.of
			if of == "" {
				of = "epochs/data/ep-0"
			}
			o, vo := kafkaPartition(t, filepath.Join(kafkaDir, filepath.Dir(of)), filepath.Base(of))
			s := readStill(t, vfs.Machine(), o.Dir)
			o.FS = s
			if c.unclean {
				o.host.Clean, o.host.Points.RecoveryPoint, o.host.Points.HighWatermark = false, 40, 40
			}
			c.do(t, s, &o)
			r, err := Verify(t.Context(), o, vo)
			if err != nil {
				t.Fatal(err)
			}
			found := slices.ContainsFunc(r.Findings, func(f Finding) bool {
				return f.Severity == c.severity && f.Kind == c.kind && strings.Contains(f.Text, c.text)
			})
			if !found || (r.Damage > 0) != (c.severity == SeverityDamage || c.also) {
				t.Errorf("want %s, %s, %q; got%s", c.severity, c.kind, c.text, findingsText(r))
			}
			if err := r.Err(); (err != nil) != (r.Damage > 0) || err != nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("error %v with %d findings of damage", err, r.Damage)
			}
		})
	}
}

// badMarker returns the log with version −1 in the key of the first marker, and a correct
// checksum.
func badMarker(t *testing.T, b []byte) []byte {
	t.Helper()
	b = slices.Clone(b)
	for at := 0; at < len(b); {
		v, err := batch.Parse(b[at:])
		if err != nil {
			t.Fatal(err)
		}
		if v.IsControl() {
			v[batch.HeaderSize+5] = 0xff // after length, attributes, deltas, key length
			binary.BigEndian.PutUint32(v[17:], crc32.Checksum(v[21:], crc32.MakeTable(crc32.Castagnoli)))
			return b
		}
		at += len(v)
	}
	t.Fatal("no marker")
	return nil
}

// The log must end where Kafka's own recovery ended it. What is wrong there is a note if
// nothing follows, and a warning if whole batches do.
func TestVerify_DamagedCrashes(t *testing.T) {
	for _, c := range []struct {
		damage, name string
		severity     Severity
		kind         string
	}{
		{"torn", "orders-0", SeverityNote, FindingTail},
		{"torn", "orders-1", SeverityNote, FindingTail},
		{"torn", "plain-0", SeverityNote, FindingTail},
		{"flipped", "orders-0", SeverityWarning, FindingTail},
		{"flipped", "orders-2", SeverityWarning, FindingTail},
		{"flipped", "plain-0", SeverityNote, FindingTail}, // it is the last batch
	} {
		t.Run(c.damage+"/"+c.name, func(t *testing.T) {
			o, vo := kafkaPartition(t, filepath.Join(kafkaDir, "unclean/crashed/data"), c.name)
			s := readStill(t, vfs.Machine(), o.Dir)
			over := filepath.Join(kafkaDir, "unclean", c.damage, "crashed/data", c.name)
			entries, err := os.ReadDir(over)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				b, err := os.ReadFile(filepath.Join(over, e.Name()))
				if err != nil {
					t.Fatal(err)
				}
				s.put(e.Name(), b)
			}
			o.FS = s
			r, err := Verify(t.Context(), o, vo)
			if err != nil {
				t.Fatal(err)
			}
			l, err := loadLog(o)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Abandon()
			if end := l.Frontiers().LogEnd; r.LogEnd != end {
				t.Errorf("the log ends at %d, loading it ends it at %d", r.LogEnd, end)
			}
			if r.Damage > 0 || !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity == c.severity && f.Kind == c.kind }) {
				t.Errorf("want a %s, %s; got%s", c.severity, c.kind, findingsText(r))
			}
		})
	}
}

// Check the counts, the limit of findings, the progress, and cancellation.
func TestVerify_Report(t *testing.T) {
	o, vo := kafkaPartition(t, filepath.Join(kafkaDir, "epochs/data"), "ep-0")
	s := readStill(t, vfs.Machine(), o.Dir)
	o.FS = s
	size := int64(0)
	for name, f := range s.files {
		if strings.HasSuffix(name, ".log") {
			size += int64(len(f.content))
		}
	}
	progress := int64(0)
	vo.Progress = func(n int64) { progress += n }
	r, err := Verify(t.Context(), o, vo)
	if err != nil || r.Segments != 3 || r.Bytes != size || progress != size || r.LogEnd != 87 || r.Records == 0 || r.Records >= 87 || r.Aborted != 3 || r.Compacted {
		t.Errorf("%+v, %v; want 3 segments of %d bytes, progress of %d", r, err, size, progress)
	}
	s.put(layout.LeaderEpochs, []byte("0\n3\n7 0\n8 35\n9 68\n"))
	s.remove("00000000000000000035.txnindex")
	vo.FindingsMax = 1
	if r, err = Verify(t.Context(), o, vo); err != nil || len(r.Findings) != 1 || r.Damage < 3 {
		t.Errorf("%d findings kept, %d counted, %v; want 1 and more", len(r.Findings), r.Damage, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err = Verify(ctx, o, vo); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want that it was ended", err)
	}
	o.FS, o.Dir = vfs.NewMem(), "gone"
	if _, err = Verify(t.Context(), o, vo); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%v, want fs.ErrNotExist", err)
	}
}

// A log in a format older than record batches cannot be verified.
func TestVerify_LegacyFormat(t *testing.T) {
	body := []byte{1, 0, 0, 0, 0, 0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1, 'v'}
	message := make([]byte, 16, 64)
	binary.BigEndian.PutUint32(message[8:], uint32(4+len(body)))
	binary.BigEndian.PutUint32(message[12:], crc32.ChecksumIEEE(body))
	s := &still{dir: "d", files: map[string]*stillFile{}}
	s.put("00000000000000000000.log", append(message, body...))
	for _, clean := range []bool{true, false} {
		if _, err := Verify(t.Context(), Options{FS: s, Dir: "d", host: loghost.Options{Clean: clean}}, VerifyOptions{}); !errors.Is(err, batch.ErrLegacyMagic) {
			t.Errorf("clean %v: %v, want ErrLegacyMagic", clean, err)
		}
	}
}

// verifyAsLeft verifies a directory in its current state.
func (m *machine) verifyAsLeft() VerifyReport {
	m.t.Helper()
	o := m.o
	var err error
	if o.host.Points, err = m.points(); err != nil {
		m.t.Fatal(err)
	}
	_, err = m.fs.Stat("/clean")
	o.host.Clean = err == nil
	r, err := Verify(m.t.Context(), o, VerifyOptions{})
	if err != nil {
		m.t.Errorf("verify: %v", err)
	}
	return r
}

// Whatever file operation a crash interrupts, Verify must find no damage, before and after
// recovery, and change nothing. An open log must always match its files.
func TestVerify_AfterCrash(t *testing.T) {
	sample.Slow(t)
	notes, seen := 0, 0
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			for n := 0; ; n += 2 * stride(n) {
				r := rand.New(rand.NewPCG(uint64(n), 15))
				m := s.machine(t)
				m.fs.SetPlan(dies(n, r))
				err := s.run(m)
				if !m.fs.Fired() {
					m.ok(err)
					m.fs.SetPlan(faultfs.Plan{})
					if err := m.l.Check(t.Context()); err != nil && !errors.Is(err, ErrClosed) {
						t.Error(err)
					}
					break
				}
				for i, l := range leaves(m.mem, r, 2) {
					c := m.on(l.mem)
					before := c.files()
					report := c.verifyAsLeft()
					seen, notes = seen+1, notes+report.Notes+report.Warnings
					c.same(before)
					if report.Damage > 0 {
						t.Errorf("%v", findingsText(report))
					}
					c.ok(c.open())
					if end := c.l.Frontiers().LogEnd; report.LogEnd != end {
						t.Errorf("verify saw the log end at %d, recovery at %d%s", report.LogEnd, end, findingsText(report))
					}
					c.ok(c.l.Check(t.Context()))
					c.ok(c.close())
					if report = c.verifyAsLeft(); report.Damage > 0 {
						t.Errorf("after recovery and a clean close: %v", findingsText(report))
					}
					if t.Failed() {
						t.Fatalf("what crash %d at operation %d leaves", i, n)
					}
				}
			}
		})
	}
	t.Logf("%d directories, %d notes and warnings", seen, notes)
	if seen == 0 || notes == 0 {
		t.Error("nothing was torn")
	}
}

// Every flipped bit in a log that oncelog wrote must be found.
func TestVerify_FlippedBitsOwnLog(t *testing.T) {
	m := newMachine(t, small)
	for _, n := range []int{12, 9} {
		m.ok(m.appendMany(n))
		m.ok(m.maintain())
		m.ok(m.close())
		m.ok(m.open())
		m.epoch++
		m.ok(m.l.BeginEpoch(m.epoch))
	}
	m.ok(m.appendMany(3))
	m.ok(m.close())
	o, r := m.o, m.verifyAsLeft()
	o.host.Clean = true
	var err error
	if o.host.Points, err = m.points(); err != nil {
		t.Fatal(err)
	}
	if r.Segments < 3 || r.Producers == 0 || r.Aborted == 0 || len(m.l.Epochs()) < 2 {
		t.Fatalf("%+v has too little in it", r)
	}
	s := readStill(t, vfs.FS(m.mem), "/d")
	findsAll(t, s, o, VerifyOptions{}, logFlips(t, s, 1, 1), SeverityDamage)
}

// still is a directory in memory that does not change, except for one byte that a test
// modifies. It is not safe for concurrent use.
type still struct {
	vfs.FS // nil: the other methods are not needed
	dir    string
	names  []fs.DirEntry
	files  map[string]*stillFile
}

type stillFile struct {
	vfs.File
	info    fs.FileInfo
	content []byte
}

func readStill(t testing.TB, fsys vfs.FS, dir string) *still {
	t.Helper()
	s := &still{dir: dir, files: map[string]*stillFile{}}
	var err error
	if s.names, err = fsys.ReadDir(dir); err != nil {
		t.Fatal(err)
	}
	for _, e := range s.names {
		path := filepath.Join(dir, e.Name())
		info, err := fsys.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		b, err := vfs.ReadFile(fsys, path, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		s.files[path] = &stillFile{info: info, content: b}
	}
	return s
}

// clone returns a copy that shares no memory with s.
func (s *still) clone() *still {
	c := &still{dir: s.dir, names: s.names, files: map[string]*stillFile{}}
	for name, f := range s.files {
		c.files[name] = &stillFile{info: f.info, content: append([]byte(nil), f.content...)}
	}
	return c
}

func (s *still) ReadDir(string) ([]fs.DirEntry, error) { return s.names, nil }

func (s *still) Stat(name string) (fs.FileInfo, error) {
	if f := s.files[name]; f != nil {
		return f.info, nil
	}
	return nil, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
}

func (s *still) Open(name string) (vfs.File, error) {
	if f := s.files[name]; f != nil {
		return f, nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// inBatch returns which byte of its batch a bit of a .log file is in.
func (s *still) inBatch(f flip) int {
	b, at := s.files[f.name].content, f.bit/8
	for {
		size, err := batch.Frame(b)
		if err != nil || at < int(size) {
			return at
		}
		b, at = b[size:], at-int(size)
	}
}

func (f *stillFile) Size() (int64, error) { return int64(len(f.content)), nil }
func (f *stillFile) Close() error         { return nil }
func (f *stillFile) ReadAt(b []byte, pos int64) (int, error) {
	if pos >= int64(len(f.content)) {
		return 0, io.EOF
	}
	n := copy(b, f.content[pos:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// headBits is the number of bits at the start of a batch that the checksum does not cover,
// including the checksum itself.
const headBits = 21 * 8

// flip is one bit of a file.
type flip struct {
	name string
	bit  int
}

// logFlips returns bits of the .log files. It takes every batchStride-th batch and the first
// and last of each file; of these, all bits that the checksum does not cover and every
// bitStride-th of the others.
func logFlips(t testing.TB, s *still, batchStride, bitStride int) (flips []flip) {
	t.Helper()
	for name, f := range s.files {
		if n, ok := segment.ParseName(filepath.Base(name)); !ok || n.Kind != segment.KindLog {
			continue
		}
		for pos, i := 0, 0; pos < len(f.content); i++ {
			size, err := batch.Frame(f.content[pos:])
			if err != nil {
				t.Fatal(err)
			}
			end := pos + int(size)
			if i%batchStride == 0 || end == len(f.content) {
				for bit := range int(size) * 8 {
					if bit < headBits || bit%bitStride == 0 {
						flips = append(flips, flip{name, pos*8 + bit})
					}
				}
			}
			pos = end
		}
	}
	return flips
}

// missedFlips flips bits of an undamaged partition, one at a time, and returns those for which
// Verify has no finding of at least that severity.
func missedFlips(t testing.TB, s *still, o Options, vo VerifyOptions, flips []flip, least Severity) (missed []flip) {
	t.Helper()
	const workers = 2
	var mu sync.Mutex
	var group sync.WaitGroup
	for w := range workers {
		c := s.clone()
		group.Go(func() {
			o := o
			o.FS = c
			for i := w; i < len(flips); i += workers {
				if sample.Skips(i, 53) {
					continue
				}
				b := c.files[flips[i].name].content
				at, mask := flips[i].bit/8, byte(1)<<(flips[i].bit%8)
				b[at] ^= mask
				r, err := Verify(t.Context(), o, vo)
				if err != nil || !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity >= least }) {
					mu.Lock()
					missed = append(missed, flips[i])
					mu.Unlock()
				}
				b[at] ^= mask
			}
		})
	}
	group.Wait()
	return missed
}

// findsAll fails if a flipped bit is not found, or if there are findings without a flip.
func findsAll(t *testing.T, s *still, o Options, vo VerifyOptions, flips []flip, least Severity) {
	t.Helper()
	o.FS = s
	if r, err := Verify(t.Context(), o, vo); err != nil || slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity >= least }) {
		t.Fatalf("before any flip: %v%s", err, findingsText(r))
	}
	missed := missedFlips(t, s, o, vo, flips, least)
	for _, f := range missed[:min(len(missed), 10)] {
		t.Errorf("bit %d of byte %d of %s is not found", f.bit%8, f.bit/8, f.name)
	}
	if len(missed) > 0 || len(flips) == 0 {
		t.Errorf("%d of %d flips are not found", len(missed), len(flips))
	}
}

// everyBit flips all bits of all partitions, which takes minutes.
var everyBit = flag.Bool("verify.everybit", false, "flip every bit of every partition that Kafka closed cleanly")

// smallFlips are the partitions in which every bit is always flipped.
var smallFlips = []string{"epochs/data/ep-1", "idempotent/data/wrap-0", "txn/data/hang-1", "plain/data/refused-deltas-0"}

// In a partition that was closed cleanly and not compacted, every flipped bit must be found: in
// records, base offsets, and leader epochs.
func TestVerify_FlippedBits(t *testing.T) {
	sample.Slow(t)
	total := 0
	for _, root := range kafkaRoots(t) {
		for _, name := range partitionsIn(t, root) {
			short := strings.TrimPrefix(root, kafkaDir+"/") + "/" + name
			o, vo := kafkaPartition(t, root, name)
			s := readStill(t, vfs.Machine(), o.Dir)
			flips := logFlips(t, s, 1, 1)
			if !o.host.Clean || vo.Compacted || len(flips) == 0 {
				continue
			}
			if !*everyBit && !slices.Contains(smallFlips, short) {
				// Flip all bits that checksums do not cover; with many batches, only in some of
				// them.
				const most = 20
				r, err := Verify(t.Context(), o, vo)
				if err != nil {
					t.Fatal(err)
				}
				flips = logFlips(t, s, int(r.Batches/most)+1, 8*389+5)
			}
			total += len(flips)
			t.Run(short, func(t *testing.T) { findsAll(t, s, o, vo, flips, SeverityDamage) })
		}
	}
	t.Logf("%d bits flipped", total)
}

// The same for indexes and snapshots. A note is enough, because an older Kafka may write such
// an entry.
func TestVerify_FlippedBitsInIndexes(t *testing.T) {
	for _, short := range []string{"epochs/data/ep-0", "txn/data/orders-2", "idempotent/data/wrap-0"} {
		t.Run(short, func(t *testing.T) {
			o, vo := kafkaPartition(t, filepath.Join(kafkaDir, filepath.Dir(short)), filepath.Base(short))
			s := readStill(t, vfs.Machine(), o.Dir)
			var flips []flip
			for name, f := range s.files {
				if n, ok := segment.ParseName(filepath.Base(name)); ok && n.Kind != segment.KindLog {
					for bit := 0; bit < len(f.content)*8; bit++ {
						flips = append(flips, flip{name, bit})
					}
				}
			}
			findsAll(t, s, o, vo, flips, SeverityNote)
		})
	}
}

// In a compacted partition gaps are normal, so some wrong base offsets cannot be detected. Only
// a low bit of a base offset may be missed.
func TestVerify_FlippedBitsCompacted(t *testing.T) {
	for _, name := range []string{"kv-0", "kv-codec-0", "kv-horizon-passed-0", "kv-open-0"} {
		t.Run(name, func(t *testing.T) {
			o, vo := kafkaPartition(t, filepath.Join(kafkaDir, "compact/data"), name)
			if !vo.Compacted {
				t.Fatal("the cleaner was not here")
			}
			s := readStill(t, vfs.Machine(), o.Dir)
			flips := logFlips(t, s, 3, 8*101+3)
			missed := missedFlips(t, s, o, vo, flips, SeverityDamage)
			for _, f := range missed {
				if in := s.inBatch(f); in != 6 && in != 7 {
					t.Errorf("bit %d of byte %d of %s, byte %d of its batch, is not found", f.bit%8, f.bit/8, f.name, in)
				}
			}
			if len(missed)*50 > len(flips) {
				t.Errorf("%d of %d flips are not found", len(missed), len(flips))
			}
			t.Logf("%d flips, %d in base offsets that a gap leaves room for", len(flips), len(missed))
		})
	}
}

// kafkaDir has directories that real brokers wrote, kafkaNewer has some of a later version.
const (
	kafkaDir   = "../testdata/kafka-4.1.2"
	kafkaNewer = "../testdata/kafka-4.4"
)

// kafkaRoots returns their log directories, including those after a kill -9.
func kafkaRoots(t testing.TB) (roots []string) {
	t.Helper()
	find := func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && e.Name() == "data" {
			if _, err := os.Stat(filepath.Join(path, "meta.properties")); err == nil {
				roots = append(roots, path)
			}
			return filepath.SkipDir
		}
		return err
	}
	err := errors.Join(filepath.WalkDir(kafkaDir, find), filepath.WalkDir(kafkaNewer, find))
	if err != nil || len(roots) == 0 {
		t.Fatalf("log directories under %s: %v, %v", kafkaDir, roots, err)
	}
	return roots
}

// kafkaPartition returns the options to verify a partition of a log directory, from the files
// at its root.
func kafkaPartition(t testing.TB, root, name string) (Options, VerifyOptions) {
	t.Helper()
	tp, err := topic.ParseDir(name)
	if err != nil {
		t.Fatal(err)
	}
	o := Options{FS: vfs.Machine(), Dir: filepath.Join(root, name), Partition: tp, ReadOnly: true}
	_, err = os.Stat(filepath.Join(root, checkpoint.CleanShutdownFile))
	o.host.Clean = err == nil
	offsetIn := func(file string) (int64, bool) {
		b, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) {
			return 0, false
		}
		if err != nil {
			t.Fatal(err)
		}
		entries, err := checkpoint.ReadOffsets(b)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(entries, func(e checkpoint.OffsetEntry) bool { return e.Partition == tp })
		if i < 0 {
			return 0, false
		}
		return entries[i].Offset, true
	}
	o.host.Points.RecoveryPoint, _ = offsetIn(checkpoint.RecoveryPointFile)
	o.host.Points.LogStart, o.host.Points.Listed = offsetIn(checkpoint.LogStartFile)
	o.host.Points.HighWatermark, _ = offsetIn(checkpoint.HighWatermarkFile)
	_, cleaned := offsetIn(checkpoint.CleanerFile)
	return o, VerifyOptions{Compacted: cleaned}
}

// partitionsIn returns the names of the partition directories of a log directory.
func partitionsIn(t testing.TB, root string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if _, err := topic.ParseDir(e.Name()); err == nil && e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// findingsText returns the findings of a report, one on a line.
func findingsText(r VerifyReport) string {
	var s strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintf(&s, "\n\t%s: %s: %s byte %d offset %d: %s", f.Severity, f.Kind, f.File, f.Pos, f.Offset, f.Text)
	}
	return s.String()
}

// Verify must find no damage in what a broker left, whether it was stopped, killed or
// recovered. The reasons for notes and warnings are known.
func TestVerify_KafkaDirectories(t *testing.T) {
	partitions, batches := 0, int64(0)
	for _, root := range kafkaRoots(t) {
		for _, name := range partitionsIn(t, root) {
			t.Run(strings.TrimPrefix(root, kafkaDir+"/")+"/"+name, func(t *testing.T) {
				o, vo := kafkaPartition(t, root, name)
				r, err := Verify(t.Context(), o, vo)
				if err != nil {
					t.Fatal(err)
				}
				if r.Damage > 0 {
					t.Errorf("%d findings of damage:%s", r.Damage, findingsText(r))
				} else if len(r.Findings) > 0 {
					t.Logf("%s", findingsText(r))
				}
				partitions, batches = partitions+1, batches+r.Batches
			})
		}
	}
	t.Logf("%d partitions, %d batches", partitions, batches)
	if partitions == 0 || batches == 0 {
		t.Error("nothing verified")
	}
}

// recorded implements Checkpoints for tests that read the points concurrently.
type recorded struct{ atomic.Pointer[Points] }

func (r *recorded) Record(_ context.Context, _ topic.Partition, p Points) error {
	r.Store(&p)
	return nil
}

// A log in use must be valid at any time while it appends, rolls, ends transactions, makes
// checkpoints and deletes records: for Check of the open log, and for Verify of its directory.
func TestVerify_LogInUse(t *testing.T) {
	t.Run("the log stores its points", func(t *testing.T) { verifyInUse(t, false) })
	t.Run("the caller keeps them", func(t *testing.T) { verifyInUse(t, true) })
}

func verifyInUse(t *testing.T, keepsPoints bool) {
	b := newDirectBed(t, Config{SegmentBytes: 1500, IndexIntervalBytes: 200, Delete: true})
	var points recorded
	points.Store(&Points{})
	var vo VerifyOptions
	if keepsPoints {
		b.o.host.Checkpoints = &points
		b.reopen()
		b.o.host.Clean = false
		vo.LogStart = func() int64 { return points.Load().LogStart }
	}
	done := make(chan error, 1)
	go func() {
		defer close(done)
		r := rand.New(rand.NewPCG(15, 15))
		sequences := [4]int32{}
		for i := range 3000 {
			id := int64(r.IntN(len(sequences)))
			p := batch.Producer{ID: id}
			switch n := r.IntN(5) + 1; {
			case i%50 == 49:
				if _, err := b.l.Checkpoint(context.Background()); err != nil {
					done <- err
					return
				}
			case i%120 == 119:
				if _, err := b.l.DeleteRecords(context.Background(), b.l.Frontiers().HighWatermark*2/3); err != nil {
					done <- err
					return
				}
			case r.IntN(3) == 0:
				b.mark(p, r.IntN(2) == 0)
			default:
				b.append(transactional(p, sequences[id], n))
				sequences[id] += int32(n)
			}
		}
	}()
	defer func() { <-done }() // After a failure, the writer must not outlive the test.
	looks := 0
	for live := true; live; looks++ {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			live = false
		default:
		}
		o := b.o
		o.host.Points = *points.Load()
		r, err := Verify(t.Context(), o, vo)
		if err != nil || r.Damage > 0 {
			t.Fatalf("look %d from outside: %v%s", looks, err, findingsText(r))
		}
		if err := b.l.Check(t.Context()); err != nil {
			t.Fatalf("look %d from inside: %v", looks, err)
		}
	}
	t.Logf("%d looks, %d batches at the end", looks, b.l.Frontiers().LogEnd)
	if _, err := b.l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}
