package logscan

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/vfs"
)

// EpochFile is what the file of leader epochs of a log has.
type EpochFile struct {
	Path    string
	Entries []checkpoint.EpochEntry // in the order of the file
	Err     error                   // why it has none: it is damaged, or fs.ErrNotExist
	Refused error                   // why Kafka would not read it, although it can be read
}

// ReadEpochs reads the file of leader epochs. It returns an error only if the file cannot be read
// at the moment: it may be intact, and it is the only record of epochs that began without a batch.
func (s *Source) ReadEpochs() (EpochFile, error) {
	f := EpochFile{Path: filepath.Join(s.Dir, checkpoint.LeaderEpochFile)}
	if s.Entries != nil && !slices.ContainsFunc(s.Entries, func(e fs.DirEntry) bool { return e.Name() == checkpoint.LeaderEpochFile }) {
		f.Err = fs.ErrNotExist
		return f, nil
	}
	b, err := vfs.ReadFile(s.FS, f.Path, SmallFileMax)
	if err == nil {
		if f.Entries, f.Err = checkpoint.ReadEpochs(b); f.Err == nil {
			f.Refused = checkpoint.CheckEntries(b)
		}
		return f, nil
	}
	if f.Err = err; errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
		return f, nil
	}
	if info, e := s.FS.Stat(f.Path); e == nil && info.IsDir() {
		return f, nil
	}
	return f, err
}

// OutOfOrder returns the first entry that does not follow the one before it, or false if there
// is none.
func (f *EpochFile) OutOfOrder() (checkpoint.EpochEntry, bool) {
	before := checkpoint.EpochEntry{Epoch: -1, Start: -1}
	for _, e := range f.Entries {
		if e.Epoch <= before.Epoch || e.Start <= before.Start {
			return e, true
		}
		before = e
	}
	return before, false
}

// EpochRun is a sequence of batches with the same leader epoch.
type EpochRun struct {
	Epoch    int32
	Batches  int
	Segment  int   // index of the segment
	From, To int64 // positions of the first and the last batch
	First    int64 // offset of the first batch
	Verdict  EpochVerdict
}

// EpochVerdict is whether the leader epoch of a run can be right.
type EpochVerdict uint8

const (
	EpochRight EpochVerdict = iota
	EpochWrong
	EpochUnsure // either this run or another one is wrong
)

// EpochRunsMax limits the work on a log with very many wrong epochs.
const EpochRunsMax = 2000

// JudgeEpochs finds the smallest number of batches that have to change so that no epoch
// decreases, and returns it. If there are several ways to do that, runs that change in only
// some of them are unsure.
func JudgeEpochs(runs []EpochRun) (wrong int) {
	n := len(runs)
	up, down := make([]int, n), make([]int, n)                 // batches in the longest non-decreasing sequence that ends or begins here
	upWays, downWays := make([]float64, n), make([]float64, n) // number of such sequences
	longest := func(i, from, to, step int, rises func(j int) bool, best []int, ways []float64) {
		ways[i] = 1
		for j := from; j != to; j += step {
			switch {
			case !rises(j) || best[j] < best[i]:
			case best[j] > best[i]:
				best[i], ways[i] = best[j], ways[j]
			case best[j] > 0:
				ways[i] += ways[j]
			}
		}
		best[i] += runs[i].Batches
	}
	for i := range n {
		longest(i, 0, i, 1, func(j int) bool { return runs[j].Epoch <= runs[i].Epoch }, up, upWays)
	}
	most, all, total := 0, 0.0, 0
	for i := n - 1; i >= 0; i-- {
		longest(i, n-1, i, -1, func(j int) bool { return runs[j].Epoch >= runs[i].Epoch }, down, downWays)
		total += runs[i].Batches
		if down[i] > most {
			most, all = down[i], 0
		}
		if down[i] == most {
			all += downWays[i]
		}
	}
	for i := range runs {
		switch through := upWays[i] * downWays[i]; {
		case up[i]+down[i]-runs[i].Batches < most:
			runs[i].Verdict = EpochWrong
		case through < all || math.IsInf(all, 0):
			runs[i].Verdict = EpochUnsure
		}
	}
	return total - most
}
