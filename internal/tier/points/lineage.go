package points

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/storage"
)

// lineage records which points the later ones of their history replace. That is every point up to the newest that
// the store has written or was compared with, except for the kept ones.
//
// A point is kept if the store cannot show that it still had all of it. Every later point names it in point.Keeps,
// so the decision outlasts the process and the leader. A lineage is safe for concurrent use.
type lineage struct {
	report   func(storage.Event)
	reported map[Name]bool // only withoutKept uses it

	mu     sync.Mutex // leaf; guards all below
	newest map[tier.ID]Name
	kept   map[Name]bool
}

func newLineage(report func(storage.Event)) *lineage {
	return &lineage{report: report, reported: map[Name]bool{}, newest: map[tier.ID]Name{}, kept: map[Name]bool{}}
}

// reach records that the store writes a point, or was compared with it.
func (l *lineage) reach(n Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n.Sequence >= l.newest[n.History].Sequence {
		l.newest[n.History] = n
	}
}

// reached returns the newest point of a history that was passed to reach, or zero.
func (l *lineage) reached(history tier.ID) Name {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest[history]
}

func (l *lineage) keep(n Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept[n] = true
}

// inherit keeps the points that a point or a receipt keeps, if they belong to a history.
func (l *lineage) inherit(history tier.ID, keeps []string) {
	for _, object := range keeps {
		if n, ok := parseName(history, object); ok {
			l.keep(n)
		}
	}
}

func (l *lineage) isKept(n Name) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.kept[n]
}

// withoutKept returns those of some expired points that are not kept, and reports each of the others once. Only one
// call may run at a time.
func (l *lineage) withoutKept(s tier.Session, names []Name) (others []Name) {
	for _, n := range names {
		if !l.isKept(n) {
			others = append(others, n)
			continue
		}
		if l.reported[n] {
			continue
		}
		l.reported[n] = true
		l.report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "delete the restore point " + n.ID(),
			Err: fmt.Errorf("the store cannot show that it has lost nothing of that point of %s, because it differed from the point or could not read it. "+
				"If its disk was set back or repaired, restore the point into another directory to get the lost records. "+
				"It stays until you delete the object %s from %v", n.Time.UTC().Format(time.RFC3339), n.object(), s.Bucket)})
	}
	return others
}

// keeps returns point.Keeps for the next point of a history.
func (l *lineage) keeps(history tier.ID) (objects []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := range l.kept {
		if n.History == history {
			objects = append(objects, n.object())
		}
	}
	slices.Sort(objects)
	return objects
}
