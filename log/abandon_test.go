package log

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestAbandon_WaitsForLargeWrite holds back the write of a large append, which runs without the
// append lock. After Abandon it would overwrite what a reopened log has acknowledged at that position.
func TestAbandon_WaitsForLargeWrite(t *testing.T) {
	b, fsys := newHangingBed(t, Config{Durability: DurabilityFsync})
	b.append(valueOf(10))
	abandoned, entered := make(chan error, 1), make(chan struct{})
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Write || !strings.HasSuffix(op.Name, ".log") || op.Pos == 0 { // The small batch is at 0.
			return nil
		}
		close(entered)
		time.Sleep(50 * time.Millisecond) // Only an Abandon that does not wait needs this time.
		if len(abandoned) > 0 {
			t.Error("Abandon returned before the write")
		}
		return nil
	}})
	appended := make(chan error)
	go func() {
		_, err := b.l.Append(t.Context(), valueOf(unbufferedBytes), AppendOptions{})
		appended <- err
	}()
	<-entered
	abandoned <- b.l.Abandon()
	if err := <-appended; err != nil && !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("the append returned %v, want success or an unknown outcome", err)
	}
	if err := <-abandoned; err != nil {
		t.Error(err)
	}
}
