package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// fileWaitMax is how long a write of the Raft log waits for a new file. After that Raft rests, as on a full disk.
const fileWaitMax = 5 * time.Second

// awaitFile implements raftlog.Wait.
func (n *Node) awaitFile(tried <-chan struct{}) bool {
	return n.tasks.wait(n.running, tried, n.tasks.now().Add(fileWaitMax))
}

// keepLogFiles starts the tasks that prepare, delete and repair the files of the Raft log, and returns the function
// that waits for their end. They are separate, because neither a large deletion nor another node may delay a new file.
func (n *Node) keepLogFiles() (wait func()) {
	supplying := n.startChore("prepare", n.log.SupplyDue(), n.log.Supply)
	tidying := n.startChore("delete", n.log.TidyDue(), n.log.Tidy)
	repairing := n.startChore("repair", n.repairer, n.repairWanted)
	return func() {
		n.tasks.wait(context.Background(), supplying, never)
		n.tasks.wait(context.Background(), tidying, never)
		n.tasks.wait(context.Background(), repairing, never)
	}
}

// startChore starts a task that calls do whenever that is due. The result is closed when the task has ended.
func (n *Node) startChore(verb string, due <-chan struct{}, do func() error) <-chan struct{} {
	done := make(chan struct{})
	n.tasks.start(func() { // ends with running
		defer close(done)
		for again := never; ; {
			if n.tasks.wait(n.running, due, again); n.running.Err() != nil {
				return
			}
			again = never
			if err := do(); errors.Is(err, raftlog.ErrNoRoom) {
				again = n.tasks.now().Add(noRoomPause)
			} else if err != nil {
				n.stop(fmt.Errorf("%s a file of the Raft log: %w", verb, err))
			}
		}
	})
	return done
}
