package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/vfs"
)

// level says how bad a finding is. Its text is a class of the page.
type level string

const (
	levelDown    level = "down" // this broker takes no records
	levelWarning level = "warning"
)

// finding is something that is not well, and what to do about it.
type finding struct {
	Level        level
	What, Advice string
	Anchor       string // of the section of the page that has more; "": none
}

// findingList collects findings, the worst first.
type findingList []finding

func (l *findingList) add(when bool, f finding) {
	if when {
		*l = append(*l, f)
		slices.SortStableFunc(*l, func(a, b finding) int { return cmp.Compare(a.Level, b.Level) })
	}
}

// freeMin is the free space below which a disk counts as nearly full, unless the data is much smaller.
const freeMin = 1 << 30

// freeSpace is the advice for a disk that is full or nearly full.
const freeSpace = "Delete old records with 'oncelog topic trim', delete topics, or add space. " +
	"A shorter retention helps only at its next check, by default within five minutes."

// findings returns what the counters show to be wrong.
func (c *counters) findings() (l findingList) {
	m := &c.Store
	if c.Unfit != nil && !c.Cluster.IsStandby() { // addCluster has the problem of a standby.
		l.add(true, unfit(c.Unfit))
	}
	full := "Records are refused: the disk is full"
	const resume = " If the disk has free bytes, check its inodes with 'df -i'. Writes resume as soon as there is space."
	if m.MissingBytes > 0 {
		full += ", and needs " + ui.SizeText(m.MissingBytes) + " more"
	}
	l.add(m.Full, finding{levelDown, full, freeSpace + resume, "topics"})
	isHidden := errors.Is(m.JournalErr, vfs.ErrPathTaken) // All partitions have failed then, and none needs a repair.
	if isHidden {
		l.add(true, finding{levelDown, "Records are refused: the data directory is hidden or replaced",
			text.Plain(m.JournalErr) + ". The records so far are in the earlier directory. " +
				"Put that directory back at this path, and the broker takes records again.", ""})
	} else if m.JournalErr != nil {
		l.add(true, finding{levelDown, "Records are refused: the journal cannot be written",
			text.Plain(m.JournalErr) + ". Check the disk, then restart the broker.", ""})
	}
	left := c.bytesForRecords()
	refuses := m.Full || (c.Cluster != nil && c.Cluster.Full)
	l.add(!refuses && left >= 0 && left < max(min(freeMin, 10*m.Bytes), m.Bytes/20), finding{levelWarning,
		"The disk is nearly full: " + ui.SizeText(left) + " are free for records", freeSpace, "topics"})
	unopened := "'oncelog verify' finds damage, and 'oncelog repair' fixes it."
	damaged := "Consumers stop at the damaged batches. Stop the broker, and run 'oncelog repair'."
	if c.Cluster != nil { // Both commands refuse the directory of a running node, and repair refuses that of any node.
		damaged = "The node repairs damage from the other nodes, and 'oncelog cluster status' shows whether it is in sync."
		unopened = damaged
	}
	l.add(!isHidden && (m.Refused > 0 || m.Latched > 0), finding{levelWarning,
		counted(m.Refused, "partition", "partitions") + " cannot be opened, and " +
			counted(m.Latched, "refuses", "refuse") + " appends after an error",
		"The broker's log has the reasons. " + unopened, "partitions"})
	l.add(m.Damaged > 0, finding{levelWarning, "Reads have found damage in " + counted(m.Damaged, "partition", "partitions"),
		damaged, "partitions"})
	l.add(m.Stalled > 0, finding{levelWarning, counted(m.Stalled, "operation has", "operations have") + " waited for more than 5 s",
		"The broker's log shows the cause. Usually the disk is slow or hangs.", ""})
	l.add(m.CompactionsStopped > 0, finding{levelWarning, "Compaction has stopped in " + counted(m.CompactionsStopped, "partition", "partitions"),
		"These partitions grow until the cause is fixed.", "partitions"})
	l.add(m.ErasuresWaiting > 0, finding{levelWarning, "Erasure is waiting for disk space in " + counted(m.ErasuresWaiting, "partition", "partitions"),
		"Their deleted records stay in a segment until its copy fits. The broker's log shows how much space that needs.", "partitions"})
	l.add(m.TimerDelay >= holdsLong, finding{levelWarning, "Timers are late by " + ageText(m.TimerDelay),
		"An ongoing transaction in their input delays them, they have stopped with an error, or too many are due. " +
			"The broker's log has the transactional id or the error.", "timers"})
	l.addTier(&m.Tier, c.At, c.Cluster != nil)
	if c.Cluster != nil {
		l.addCluster(c.Cluster)
	}
	return l
}

// unfit returns the finding for an error of broker.Broker.Health.
func unfit(err error) finding {
	return finding{levelDown, "This node sends clients to other nodes: " + text.Plain(err),
		"It serves again by itself when its disk responds and it has caught up with a majority.", "nodes"}
}

// addCluster adds what the status of a node shows to be wrong.
func (l *findingList) addCluster(s *cluster.Status) {
	for _, m := range s.Standbys {
		if m.Node == s.Node { // The voters report the state of the main site.
			l.add(m.Problem != "", finding{levelDown, "This standby is not ready", capitalized(m.Problem) + ".", "standbys"})
			l.add(m.Problem == "" && s.Leader < 0, finding{levelWarning, "This standby reaches no leader",
				"It falls behind if the main site takes writes. Check the link and the voters.", "standbys"})
			return
		}
	}
	l.add(s.Leader < 0, finding{levelDown, "Records are refused: the cluster has no leader", "A majority of the nodes must run, reach each other, and have space. If the others have a leader, check this node's disk and links.", "nodes"})
	l.add(s.Leader >= 0 && !s.InSync(), finding{levelDown, "This node is not in sync", "It catches up by itself while it reaches the leader.", "nodes"})
	l.add(s.Full, finding{levelDown, "Records are refused: the disks of the cluster are nearly full",
		freeSpace, "nodes"})
	l.add(s.Leader >= 0 && !s.AllInSync(), finding{levelWarning, "Not all nodes are in sync: " + clustercmd.Summary(*s), "Start the nodes that are down, and look at the status of those that run.", "nodes"})
	rest := *s
	rest.Full = false // It has its own finding.
	for _, problem := range clustercmd.Problems(rest) {
		l.add(true, finding{levelWarning, "The cluster has a problem", capitalized(problem) + ".", "nodes"})
	}
}

// capitalized returns a sentence with a capital first letter.
func capitalized(sentence string) string {
	_, size := utf8.DecodeRuneInString(sentence)
	return strings.ToUpper(sentence[:size]) + sentence[size:]
}

// holdsLong is the age from which a transaction that holds readers back is a finding. Few clients
// keep one open for longer on purpose.
const holdsLong = 10 * time.Second

// holdsLong reports whether a transaction has held readers back for long.
func (s *survey) holdsLong(h *holder) bool { return len(h.Held) > 0 && s.At.Sub(h.Since) >= holdsLong }

// waitsLong reports whether a transaction has been prepared for long.
func (s *survey) waitsLong(h *holder) bool {
	return h.Prepared != "" && s.At.Sub(h.PreparedAt) >= holdsLong
}

// findings returns all that is wrong.
func (s *survey) findings() findingList {
	l := s.counters.findings()
	if count, longest := s.prepared(holdsLong); count > 0 {
		what := counted(count, "prepared transaction waits for its application",
			"prepared transactions wait for their applications")
		l.add(true, finding{levelWarning, what, fmt.Sprintf("The oldest was prepared %s ago. Start the application, "+
			"because a prepared transaction never times out.", ageText(longest)), "transactions"})
	}
	old := slices.DeleteFunc(slices.Clone(s.Holders), func(h *holder) bool { return !s.holdsLong(h) || s.waitsLong(h) })
	if len(old) > 0 {
		l.add(true, finding{levelWarning, counted(len(old), "transaction holds", "transactions hold") + " readers back",
			fmt.Sprintf("Consumers with read_committed have been waiting for %s.", ageText(s.At.Sub(old[0].Since))), "transactions"})
	}
	l.addPipelines(s.Overtaken, "Records of %[2]s were deleted before the pipeline %[1]s read them",
		"The pipeline does not run until its offsets are moved. Start it, and its error names the command for that. "+
			"If it is gone for good, delete its group with 'oncelog group delete'.")
	l.addPipelines(s.HoldingTombstones, "The stopped pipeline %s holds back the tombstones of %s",
		"Deleted keys stay in that topic until the pipeline has read their tombstones. Start it, or delete its group with 'oncelog group delete'.")
	l.addCertificates(s.Certificates, s.At)
	if s.GroupsErr != nil {
		l.add(true, finding{levelWarning, "Not all groups are shown", text.Plain(s.GroupsErr) + ".", "groups"})
	}
	return l
}
