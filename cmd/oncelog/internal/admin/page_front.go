package admin

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/txn"
)

// frontView is what the front page shows.
type frontView struct {
	frame
	Findings []finding
	Plots    []plot

	server string // the flags of commands
}

// frontPage serves the front page.
func (s *serving) frontPage(w http.ResponseWriter, r *http.Request) {
	v := frontView{frame: newFrame(r, s.survey()), server: s.flags(r.Host)}
	v.Findings, v.Plots = v.findings(), s.history.plots(v.At)
	if v.Follows() { // most clients talk only to the leader
		v.Plots = slices.DeleteFunc(v.Plots, func(p plot) bool { return p.Top == "" })
		v.Plots = slices.Insert(v.Plots, 0, s.trends.storePlot(v.At))
	}
	v.Title = "All is well"
	if len(v.Findings) > 0 {
		v.Title = v.Findings[0].What
	}
	render(w, http.StatusOK, "front.gohtml", &v)
}

// flags returns the flags with which a command reaches the broker. If that listens on all addresses,
// it takes the host by which the page was reached.
func (s *serving) flags(pageHost string) string {
	address := s.address
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		if host, _, err = net.SplitHostPort(pageHost); err != nil {
			host = strings.Trim(pageHost, "[]")
		}
		address = net.JoinHostPort(host, port)
	}
	if s.guarded {
		return "--server " + text.ShellWord(address) + " --client-config admin.properties"
	}
	return "--server " + text.ShellWord(address)
}

// Level returns the class of the worst finding.
func (v *frontView) Level() string {
	if len(v.Findings) > 0 {
		return string(v.Findings[0].Level)
	}
	return "well"
}

// NodeState returns the state of a node in words.
func (v *frontView) NodeState(m cluster.MemberStatus) string {
	switch {
	case m.InSync:
		return "in sync"
	case !m.Alive:
		return "not responding"
	case m.Damaged > 0:
		return "repairing " + counted(m.Damaged, "partition", "partitions")
	case v.Cluster.Leader < 0:
		return "waiting for a leader"
	case !m.Voter:
		return "joining"
	case m.Lag == 0:
		return "not in sync"
	}
	return "behind"
}

// NodeLag returns how many entries a node is behind. Without a leader, a node that does not respond may have more
// entries than all that do.
func (v *frontView) NodeLag(m cluster.MemberStatus) string {
	return sumText(numberText, int64(m.Lag), v.Cluster.Leader >= 0)
}

// StandbyLag returns the lag of a standby in words.
func (v *frontView) StandbyLag(m cluster.StandbyStatus) string {
	if m.Lag == cluster.LagUnknown {
		return "unknown"
	}
	return ageText(m.Lag)
}

// UsedPercent returns the share that the data has of what it could have.
func (v *frontView) UsedPercent() float64 {
	return 100 * float64(v.Store.Bytes) / max(float64(v.Store.Bytes)+float64(v.Store.FreeBytes), 1)
}

// TimerDelay returns how long the oldest due timer has waited.
func (v *frontView) TimerDelay() string { return ageText(v.Store.TimerDelay) }

// ShownTopics and the methods below return the rows of the tables.
func (v *frontView) ShownTopics() table[topicState] {
	return newTable(&v.frame, "topics", v.Topics, rowsFirst)
}

func (v *frontView) ShownGroups() table[groupState] {
	return newTable(&v.frame, "groups", v.Groups, rowsFirst)
}

func (v *frontView) ShownTroubled() table[troubledPartition] {
	return newTable(&v.frame, "partitions", v.Troubled, rowsFirst)
}

func (v *frontView) ShownCertificates() table[Certificate] {
	return newTable(&v.frame, "certificates", v.Certificates, rowsFirst)
}

// briefly is the age up to which a transaction is not listed: every busy producer has one.
const briefly = time.Second

func (v *frontView) ShownHolders() table[*holder] {
	old := slices.DeleteFunc(slices.Clone(v.Holders), func(h *holder) bool { return v.At.Sub(h.Since) < briefly })
	return newTable(&v.frame, "transactions", old, rowsFirst/2)
}

// Long reports whether a transaction is a finding.
func (v *frontView) Long(h *holder) bool { return v.holdsLong(h) || v.waitsLong(h) }

// Outlook says how a transaction ends if it is left alone.
func (v *frontView) Outlook(h *holder) string {
	switch {
	case h.TransactionalID == "" && v.Follows():
		return "This node does not know the transactional id. To ask the leader:"
	case h.TransactionalID == "":
		return "The coordinator does not know this transaction, so it never times out. To abort it once it has been idle for five minutes:"
	case h.State != txn.Ongoing:
		return "The transaction is decided, and ends as soon as its markers are written."
	case h.Prepared != "":
		return "The transaction never times out, and only its application's database knows the outcome. " +
			"Start the application. If that is impossible, this command changes nothing, and explains how to force an outcome:"
	case h.Timeout <= 0:
		return "The transaction has no timeout. To abort it:"
	}
	return fmt.Sprintf("The transaction times out in %s. To abort it now:", ageText(h.Start.Add(h.Timeout).Sub(v.At)))
}

// Command returns the command that Outlook announces, or "".
func (v *frontView) Command(h *holder) string {
	switch {
	case h.TransactionalID == "" && v.Follows():
		return fmt.Sprintf("oncelog txn list %s --producer-id %d", v.server, h.Producer)
	case h.TransactionalID == "":
		tp := h.Held[0].Partition
		return fmt.Sprintf("oncelog txn hanging %s --topic=%s --max-transaction-timeout 0s --end", v.server, text.ShellWord(tp.Topic))
	case h.State != txn.Ongoing:
		return ""
	case h.Prepared != "": // The operator has to add the outcome.
		return txnCommand("resolve", h.TransactionalID, v.server+" --prepared-id "+text.ShellWord(string(h.Prepared)))
	}
	return txnCommand("abort", h.TransactionalID, v.server)
}

// txnCommand returns a command line for one transactional id.
func txnCommand(verb, id, flags string) string {
	if strings.HasPrefix(id, "-") {
		return fmt.Sprintf("oncelog txn %s %s -- %s", verb, flags, text.ShellWord(id))
	}
	return fmt.Sprintf("oncelog txn %s %s %s", verb, text.ShellWord(id), flags)
}

// namesMax limits the names in a sentence.
const namesMax = 6

// HeldOffsets returns the offsets that wait for a transaction, in all partitions.
func (h *holder) HeldOffsets() (n int64) {
	for _, p := range h.Held {
		n += p.Offsets
	}
	return n
}

func (h *holder) ShownHeld() shown[heldPartition] { return head(h.Held, namesMax) }

func (h *holder) ShownGroups() shown[string] { return head(h.Groups, namesMax) }

// Furthest returns the topic in which the group is furthest behind, or "".
func (g groupState) Furthest() (name string) {
	for _, topic := range slices.Sorted(maps.Keys(g.ByTopic)) {
		if g.ByTopic[topic].Lag > g.ByTopic[name].Lag {
			name = topic
		}
	}
	return name
}

// Text returns the lag, and says so if it is not known in all partitions.
func (s lagSum) Text() string { return sumText(numberText, s.Lag, s.complete()) }

// BytesText returns the size of a topic.
func (t topicState) BytesText() string { return sumText(ui.SizeText, t.Bytes, t.Unreadable == 0) }

// OffsetsText returns the number of offsets in a topic.
func (t topicState) OffsetsText() string { return sumText(numberText, t.Offsets, t.Unreadable == 0) }

// Cleanup returns the policy of a topic.
func (t topicState) Cleanup() string {
	switch {
	case oncelog.TopicPartition{Topic: t.Name}.Internal():
		return "pruned"
	case !t.Known:
		return "unknown"
	}
	return map[oncelog.Cleanup]string{0: "keep", oncelog.CleanupDelete: "delete", oncelog.CleanupCompact: "compact",
		oncelog.CleanupCompact | oncelog.CleanupDelete: "compact, delete"}[t.Policy]
}

// compactionWords has the states of compaction, the one first that matters most.
var compactionWords = [][2]string{{"failed", "stopped by an error"}, {"unknown", "not cleaned"}, {"disabled", "disabled"},
	{"transaction", "waiting for a transaction"}, {"running", "running"}, {"due", "due"}, {"lag", "waiting for min.compaction.lag.ms"},
	{"ratio", "waiting for more dirty bytes"}, {"clean", "clean"}}

// Compaction returns the state of the compaction of a topic, or "" if it has none.
func (t topicState) Compaction() string {
	for _, state := range compactionWords {
		switch n := t.States[state[0]]; {
		case n == t.Partitions:
			return state[1]
		case n > 0:
			return fmt.Sprintf("%s (%d of %d)", state[1], n, t.Partitions)
		}
	}
	return ""
}
