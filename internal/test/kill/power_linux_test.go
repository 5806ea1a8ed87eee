package kill

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/test/loopdisk"
	"github.com/oncelog/oncelog/internal/vfs"
)

var powerFlag = flag.Duration("kill.power", 0, "how long to cut the power of ext4 and XFS images, as root; 0: not at all")

// needPower skips a test unless power losses were asked for, and fails it if they are impossible. The
// context ends at an interrupt, so that the test can unmount its images.
func needPower(t *testing.T) context.Context {
	if *powerFlag == 0 {
		t.Skip("make power-loss runs it")
	}
	if err := loopdisk.Check(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(useFsyncOnly())
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	return ctx
}

// onLoopDisk moves the data directory of a life to a new disk while live runs.
func onLoopDisk(kind, home string, data *string, p *power, live func() error) (err error) {
	d, err := loopdisk.NewVolatile(home, kind)
	defer func() { err = errors.Join(err, d.Close()) }()
	if err != nil {
		return err
	}
	*data, *p = filepath.Join(d.Dir(), "data"), power{supply: d, interrupted: map[string]bool{}}
	if err := errors.Join(os.Mkdir(*data, 0o755), loopdisk.SyncPath(d.Dir())); err != nil {
		return err
	}
	return live()
}

// cutAppends runs a life of appends with power losses. It keeps the files if that fails.
func cutAppends(ctx context.Context, parent, kind string, seed uint64, bug string) (*life, error) {
	l, err := newLife(parent, seed)
	if err != nil {
		return l, err
	}
	l.bug = bug
	l.workload.addBulk()
	if err := onLoopDisk(kind, l.home, &l.data, &l.power, func() error { return l.live(ctx, killsOfALife) }); err != nil {
		return l, fmt.Errorf("seed %d: %w\nfiles are in %s", seed, err, l.home)
	}
	return l, os.RemoveAll(l.home)
}

// cutPipeline does the same for a pipeline with fsync durability.
func cutPipeline(ctx context.Context, parent, kind string, seed uint64) (*pipelineLife, error) {
	l, err := newPipelineLife(parent, seed*uint64(len(levels)))
	if err != nil {
		return l, err
	}
	if err := onLoopDisk(kind, l.home, &l.data, &l.power, func() error { return l.live(ctx, killsOfALife) }); err != nil {
		return l, fmt.Errorf("pipeline of seed %d: %w\nfiles are in %s", seed, err, l.home)
	}
	return l, os.RemoveAll(l.home)
}

// TestPowerLoss cuts the power of real file systems under appends and transactions.
func TestPowerLoss(t *testing.T) {
	ctx := needPower(t)
	parent := cmp.Or(*dirFlag, t.TempDir())
	for _, kind := range loopdisk.FileSystems {
		t.Run(kind, func(t *testing.T) {
			seed, end := cmp.Or(*seedFlag, chance.Source(t).Uint64N(1<<32)), time.Now().Add(*powerFlag/time.Duration(len(loopdisk.FileSystems)))
			for more := true; more; more, seed = time.Now().Before(end), seed+1 {
				l, err := cutAppends(ctx, parent, kind, seed, "")
				if err != nil {
					t.Fatal(err)
				}
				p, err := cutPipeline(ctx, parent, kind, seed)
				if err != nil {
					t.Fatal(err)
				}
				sum, once := l.known.tally, []int64{l.power.writtenOnce, p.power.writtenOnce}
				t.Logf("seed %d: %d power losses; %d appends and %d transactions acknowledged, all there; %d other appends lost; "+
					"%.1f MB written once; %d copies of interrupted appends", seed, l.counts.kills+p.counts.kills, sum.acked,
					p.counts.figures.Acked, sum.lost, float64(once[0]+once[1])/1e6, len(l.power.interrupted)+len(p.power.interrupted))
				if once[0] == 0 || once[1] == 0 || sum.acked == 0 {
					t.Fatalf("%v bytes were written once, and %d appends acknowledged: want some of each", once, sum.acked)
				}
			}
		})
	}
}

// TestPowerLoss_DiskCache checks the test's disk: it keeps a write that was flushed, and loses one that
// only reached its cache.
func TestPowerLoss_DiskCache(t *testing.T) {
	needPower(t)
	for _, kind := range loopdisk.FileSystems {
		var data string
		var p power
		err := onLoopDisk(kind, t.TempDir(), &data, &p, func() error {
			path, flushed := filepath.Join(data, "file"), bytes.Repeat([]byte("f"), vfs.DirectAlign)
			if err := vfs.Replace(vfs.Machine(), path, flushed); err != nil {
				return err
			}
			f, stage := vfs.OpenDirect(vfs.Machine(), path), vfs.TakeStage()
			defer stage.Release()
			if f == nil {
				return errors.New("no direct I/O")
			}
			clear(stage[:len(flushed)])
			_, err := f.WriteAt(stage[:len(flushed)], 0)
			if err := errors.Join(err, f.Close(), p.supply.Cut(), p.supply.Restore()); err != nil {
				return err
			}
			got, err := os.ReadFile(path)
			if err == nil && !bytes.Equal(got, flushed) {
				err = fmt.Errorf("the file has %.8q, want the flushed %.8q", got, flushed)
			}
			return err
		})
		if err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}
