package admin

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestHealth_HangingDisk: /health answers while an append is blocked in its segment.
func TestHealth_HangingDisk(t *testing.T) {
	t.Parallel()
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	b := newBed(t, broker.Options{Store: oncelog.Options{FS: disk, Direct: true}})
	b.topic("t", 1, oncelog.CleanupDelete)
	blocked, resume := make(chan struct{}), make(chan struct{})
	block := sync.OnceFunc(func() { close(blocked) })
	disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.HasSuffix(op.Name, ".log") {
			block()
			<-resume
		}
		return nil
	}})
	appended, large := make(chan error), clitest.Built(t, 0, nil, strings.Repeat("x", 512<<10))
	go func() {
		_, err := b.broker.Store().Append(t.Context(), oncelog.TopicPartition{Topic: "t"}, large, oncelog.AppendOptions{})
		appended <- err
	}()
	<-blocked
	b.want("/health", http.StatusServiceUnavailable, "The store has not responded")
	close(resume)
	must(t, <-appended)
	<-b.admin.serving.Load().runningCheck().done
	b.want("/health", http.StatusOK, "ok\n")
}
