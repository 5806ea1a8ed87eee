package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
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

func TestHealth_HiddenDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	running, err := broker.Start(dir, broker.Options{})
	must(t, err)
	defer running.Close(context.Background()) // It fails without its directory.
	b := &bed{T: t, admin: &Admin{}, broker: running}
	b.admin.Serves(running, "0.0.0.0:9092", false)
	b.handler = b.admin.routes(Options{Logger: slog.New(slog.DiscardHandler)})
	b.topic("t", 1, oncelog.CleanupDelete)
	b.want("/health", http.StatusOK, "ok\n")

	must(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o755)))
	for end := time.Now().Add(time.Minute); running.Store().Metrics().Latched == 0 && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	page := b.want("/health", http.StatusServiceUnavailable, "the data directory is hidden or replaced", dir)
	if strings.Contains(page, "oncelog repair") {
		t.Errorf("/health advises a repair: %s", page)
	}
	b.want("/metrics", http.StatusOK, "oncelog_appends_refused 1")
}

// TestJudgeMajority_States describes each node by a letter, beginning with the node that is asked: s is in
// sync, b is behind, d is down, h has hung up while the leader still lists it as in sync, and j joins.
func TestJudgeMajority_States(t *testing.T) {
	for nodes, want := range map[string]majorityState{
		"sss": majorityIndependent, "bss": majorityIndependent, "ssssd": majorityIndependent,
		"s": majorityIndependent, "ss": majorityIndependent, "bdd": majorityLost, "jjj": majorityLost,
		"ssd": majorityDependent, "ssb": majorityDependent, "ssh": majorityDependent, "ssj": majorityDependent,
		"bbb": majorityDependent, "sssdd": majorityDependent,
	} {
		var s cluster.Status
		for i, state := range nodes {
			s.Members = append(s.Members, cluster.MemberStatus{Node: int32(i), Voter: state != 'j',
				Alive: state != 'd' && state != 'h', InSync: state == 's' || state == 'h'})
		}
		if got := judgeMajority(s); got != want {
			t.Errorf("%s: got %v, want %v", nodes, got, want)
		}
	}
}
