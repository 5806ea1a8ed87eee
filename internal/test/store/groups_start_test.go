package store

import (
	"context"
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
)

var fromLatest = oncelog.ReaderOptions{Topic: "t", Group: "g", Start: oncelog.Latest()}

// withHistory returns a store with an old record in each of three partitions.
func withHistory(t *testing.T) *restartable {
	s := newRestartable(t, 3, oncelog.Options{})
	for i := range int32(3) {
		appendValues(t, s.Store, i, "old")
	}
	return s
}

func commitOne(t *testing.T, s *oncelog.Store, offset oncelog.OffsetCommit) {
	check(s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{offset}, oncelog.CommitOptions{}))
}

// The program commits only the partition that had a record. Its next reader must get what has arrived since, and nothing else.
func TestReader_StartAppliesOnce(t *testing.T) {
	next := oncelog.OffsetOf(partition(1), 2)
	for name, commit := range map[string]func(*testing.T, *oncelog.Store, *oncelog.Reader){
		"plain": func(t *testing.T, s *oncelog.Store, _ *oncelog.Reader) { commitOne(t, s, next) },
		"after Close": func(t *testing.T, s *oncelog.Store, r *oncelog.Reader) {
			r.Close()
			commitOne(t, s, next)
		},
		"after a look": func(t *testing.T, s *oncelog.Store, _ *oncelog.Reader) {
			newReader(t, s, fromLatest).Close()
			commitOne(t, s, next)
		},
		"after an abort": func(t *testing.T, s *oncelog.Store, _ *oncelog.Reader) {
			for _, failure := range []error{errors.New("the first attempt fails"), nil} {
				wantIs(t, s.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
					return errors.Join(tx.SendOffsets(ctx, "g", next), failure)
				}), failure)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := withHistory(t)
			r := newReader(t, s.Store, fromLatest)
			appendValues(t, s.Store, 1, "new")
			wantRecords(t, r, "1:1=new")
			commit(t, s.Store, r)
			s.crash()
			appendValues(t, s.Store, 0, "meanwhile")
			wantRecords(t, newReader(t, s.Store, fromLatest), "0:1=meanwhile")
		})
	}
}

func TestReader_StartOfAddedPartitions(t *testing.T) {
	s := withHistory(t)
	r := newReader(t, s.Store, fromLatest)
	appendValues(t, s.Store, 0, "new")
	wantRecords(t, r, "0:1=new")
	commitOne(t, s.Store, oncelog.OffsetOf(partition(0), 2))
	check(s.AddPartitions(t.Context(), "t", 5))
	appendValues(t, s.Store, 4, "new")
	wantRecords(t, r, "4:0=new")
	commitOne(t, s.Store, oncelog.OffsetOf(partition(4), 1))
	s.restart()
	appendValues(t, s.Store, 3, "meanwhile")
	wantRecords(t, newReader(t, s.Store, fromLatest), "3:0=meanwhile")
}

// A reader that only watches the group's topic does not decide where another one begins.
func TestReader_StartOfWatcherIsNotStored(t *testing.T) {
	for _, isClosed := range []bool{false, true} {
		s := withHistory(t)
		watcher := newReader(t, s.Store, fromLatest)
		appendValues(t, s.Store, 2, "new")
		wantRecords(t, watcher, "2:1=new")
		if isClosed {
			watcher.Close()
		}
		newReader(t, s.Store, mailing)
		commitOne(t, s.Store, oncelog.OffsetOf(partition(2), 2))
		wantRecords(t, newReader(t, s.Store, mailing), "0:0=old", "1:0=old")
	}
}

func TestRunPipeline_HistoryAfterLook(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		newReader(t, b.Store, fromLatest).Close()
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a")
	})
}
