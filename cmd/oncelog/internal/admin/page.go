package admin

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/text"
	"github.com/oncelog/oncelog/txn"
)

var (
	//go:embed page.gohtml
	pageText string
	//go:embed page.css
	pageStyle string
)

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"size": ui.SizeText, "number": numberText, "name": nameText, "counted": counted, "plain": text.Plain,
	"date": dateText, "summary": clustercmd.Summary, "style": func() template.CSS { return template.CSS(pageStyle) },
}).Parse(pageText))

// Rows of each table of the page: at first, and when all are asked for.
const (
	rowsFirst = 20
	rowsMax   = 10_000
)

// started is when the process began, nearly.
var started = time.Now()

// pageView is what the template shows.
type pageView struct {
	*survey  // nil: the broker is not ready
	Version  string
	Findings []finding
	Plots    []plot
	Paused   bool // the page does not load itself again
	Rows     int  // of each table

	server string // the flags of commands
}

// page serves the status page. With ?paused it stays as it is, and with ?all it has every row too.
func (a *Admin) page(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	v := pageView{Version: ui.Version(), Paused: query.Has("paused") || query.Has("all"), Rows: rowsFirst}
	if query.Has("all") {
		v.Rows = rowsMax
	}
	status := http.StatusServiceUnavailable
	if s := a.serving.Load(); s != nil {
		status, v.survey = http.StatusOK, s.survey()
		v.Findings, v.Plots, v.server = v.findings(), s.history.plots(v.At), s.flags(r.Host)
	}
	var page bytes.Buffer
	if err := pageTemplate.Execute(&page, &v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = page.WriteTo(w) // it fails if the client has gone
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
		return "--server " + shellWord(address) + " --client-config admin.properties"
	}
	return "--server " + shellWord(address)
}

// Ready reports whether there is a survey.
func (v *pageView) Ready() bool { return v.survey != nil }

// Level returns the class of the worst finding.
func (v *pageView) Level() string {
	switch {
	case !v.Ready():
		return string(levelWarning)
	case len(v.Findings) > 0:
		return string(v.Findings[0].Level)
	}
	return "well"
}

// Headline says in a few words how the broker is.
func (v *pageView) Headline() string {
	switch {
	case !v.Ready():
		return "The broker is starting or stopping"
	case len(v.Findings) > 0:
		return v.Findings[0].What
	}
	return "All is well"
}

// Ago returns the time between t and the survey.
func (v *pageView) Ago(t time.Time) string { return ageText(v.At.Sub(t)) }

// Uptime returns for how long the process runs.
func (v *pageView) Uptime() string { return v.Ago(started) }

// UsedPercent returns the share that the data has of what it could have.
func (v *pageView) UsedPercent() float64 {
	return 100 * float64(v.Store.Bytes) / max(float64(v.Store.Bytes)+float64(v.Store.FreeBytes), 1)
}

// shown is the head of a list.
type shown[T any] struct {
	Rows []T
	More int
}

func head[T any](all []T, n int) shown[T] {
	return shown[T]{all[:min(len(all), n)], max(len(all)-n, 0)}
}

// ShownTopics and the methods below return the rows of the tables.
func (v *pageView) ShownTopics() shown[topicState] { return head(v.Topics, v.Rows) }

func (v *pageView) ShownGroups() shown[groupState] { return head(v.Groups, v.Rows) }

func (v *pageView) ShownTroubled() shown[troubledPartition] { return head(v.Troubled, v.Rows) }

func (v *pageView) ShownCertificates() shown[Certificate] { return head(v.Certificates, v.Rows) }

// briefly is the age up to which a transaction is not listed: every busy producer has one.
const briefly = time.Second

func (v *pageView) ShownHolders() shown[*holder] {
	return head(slices.DeleteFunc(slices.Clone(v.Holders), func(h *holder) bool { return v.At.Sub(h.Since) < briefly }), v.Rows/2)
}

// Long reports whether a transaction is a finding.
func (v *pageView) Long(h *holder) bool { return len(h.Held) > 0 && v.At.Sub(h.Since) >= holdsLong }

// Outlook says how a transaction ends if it is left alone.
func (v *pageView) Outlook(h *holder) string {
	switch {
	case h.TransactionalID == "" && v.Follows():
		return "This node does not know the transactional id. To ask the leader:"
	case h.TransactionalID == "":
		return "The coordinator does not know this transaction, so it never times out. To abort it once it has been idle for five minutes:"
	case h.State != txn.Ongoing:
		return "The transaction is decided, and ends as soon as its markers are written."
	case h.Timeout <= 0:
		return "The transaction has no timeout. To abort it:"
	}
	return fmt.Sprintf("The transaction times out in %s. To abort it now:", ageText(h.Start.Add(h.Timeout).Sub(v.At)))
}

// Command returns the command that Outlook announces, or "".
func (v *pageView) Command(h *holder) string {
	switch {
	case h.TransactionalID == "" && v.Follows():
		return fmt.Sprintf("oncelog txn list %s --producer-id %d", v.server, h.Producer)
	case h.TransactionalID == "":
		tp := h.Held[0].Partition
		return fmt.Sprintf("oncelog txn hanging %s --topic=%s --max-transaction-timeout 0s --end", v.server, shellWord(tp.Topic))
	case h.State != txn.Ongoing:
		return ""
	case strings.HasPrefix(h.TransactionalID, "-"):
		return fmt.Sprintf("oncelog txn abort %s -- %s", v.server, shellWord(h.TransactionalID))
	}
	return fmt.Sprintf("oncelog txn abort %s %s", shellWord(h.TransactionalID), v.server)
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

// Cleanup returns the policy of a topic.
func (t topicState) Cleanup() string {
	switch {
	case oncelog.TopicPartition{Topic: t.Name}.Internal():
		return "trimmed"
	case !t.Known:
		return "not known"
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
