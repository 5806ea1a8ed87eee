package catalog

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
)

// runningBackups has the snapshots that this process is writing. A snapshot whose context has
// ended removes its files in the background, possibly after its store was closed, so the set does
// not belong to one catalog.
var runningBackups = backupSet{running: map[*runningBackup]struct{}{}}

// backupSet lets a repeated snapshot wait for the cleanup of the one that was canceled.
type backupSet struct {
	mu      sync.Mutex
	running map[*runningBackup]struct{}
}

type runningBackup struct {
	dir      string
	canceled func() error // the Err method of its context
	ended    chan struct{}
}

// begin waits until no canceled snapshot uses dir, and registers a new one. The caller must call
// done when it no longer changes any file. Two snapshots that are both still wanted do not wait
// for each other: the lock of the directory refuses one of them.
func (s *backupSet) begin(ctx context.Context, dir string) (done func(), err error) {
	b := &runningBackup{dir: filepath.Clean(dir), canceled: ctx.Err, ended: make(chan struct{})}
	for _, earlier := range s.canceled(b.dir) {
		select {
		case <-earlier.ended:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the canceled snapshot to %s to remove its files: %w", dir, ctx.Err())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[b] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, b)
		close(b.ended)
	}, nil
}

// canceled returns the snapshots to dir whose context has ended.
func (s *backupSet) canceled(dir string) (list []*runningBackup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := range s.running {
		if b.dir == dir && b.canceled() != nil {
			list = append(list, b)
		}
	}
	return list
}
