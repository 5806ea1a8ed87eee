package serve

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/txn"
)

// logging has the settings of the log. The zero value is text, from level info on.
type logging struct {
	level slog.LevelVar
	json  bool
}

func (l *logging) setLevel(v settings.Value) {
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}
	l.level.Set(levels[v.Choice("debug", "info", "warn", "error")])
}

func (l *logging) setFormat(v settings.Value) { l.json = v.Choice("text", "json") == "json" }

// logger returns a logger that writes errors without the names of packages.
func (l *logging) logger(w io.Writer) *slog.Logger {
	o := &slog.HandlerOptions{Level: &l.level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(text.Plain(err))
		}
		return a
	}}
	if l.json {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// ended returns the error with which the command ends. In a log in JSON it becomes a line like the others.
func (l *logging) ended(err error, stderr io.Writer) error {
	if err == nil || !l.json {
		return err
	}
	l.logger(stderr).Error("ended by an error", "error", ui.WithAccessAdvice(err))
	return &ui.ExitError{Code: ui.ExitCode(err)}
}

// nodeLines has the nodes of which the log has said last that they do not answer.
type nodeLines map[int32]bool

func (silent nodeLines) log(logger *slog.Logger, members []cluster.MemberStatus) {
	for _, m := range members {
		switch {
		case m.Alive && silent[m.Node]:
			logger.Info("a node answers again", "node", m.Node, "address", m.Address)
			delete(silent, m.Node)
		case !m.Alive && !silent[m.Node] && !m.LastContact.IsZero():
			logger.Warn("a node does not answer", "node", m.Node, "address", m.Address)
			silent[m.Node] = true
		}
	}
}

// newLogger returns the logger, and logs the warnings about the configuration.
func (s *serving) newLogger(stderr io.Writer) *slog.Logger {
	logger := s.log.logger(stderr)
	if len(s.ignored) > 0 {
		logger.Warn("some properties have no effect here", "properties", strings.Join(s.ignored, ", "))
	}
	for _, warning := range s.warnings {
		logger.Warn(warning)
	}
	return logger
}

// transactionLine is how an event of the coordinator is logged.
type transactionLine struct {
	level   slog.Level
	message string
}

// transactionLines lacks the events that are warnings under their own names.
var transactionLines = map[txn.EventKind]transactionLine{
	txn.EventTimedOut:    {slog.LevelWarn, "aborted a transaction after its timeout"},
	txn.EventFenced:      {slog.LevelDebug, "another producer has taken a transactional id"}, // the broker logs the abort with its user
	txn.EventTorn:        {slog.LevelWarn, "aborted a transaction that may have lost records in the crash"},
	txn.EventOrphanEnded: {slog.LevelWarn, "aborted a transaction that the coordinator does not know"},
	txn.EventExpired:     {slog.LevelDebug, "removed an unused transactional id"},
	txn.EventResumed:     {slog.LevelDebug, "completes a transaction that was decided before the start"},
	txn.EventMarkerVoid:  {slog.LevelDebug, "a partition needs no marker"},
}

// logTransactions returns a function that logs the events of the coordinator.
func logTransactions(logger *slog.Logger) func(txn.Event) {
	return func(e txn.Event) {
		line, known := transactionLines[e.Kind]
		if !known {
			line = transactionLine{slog.LevelWarn, e.Kind.String()}
		}
		var pairs []any
		if e.TransactionalID != "" || e.Producer != 0 {
			pairs = append(pairs, "transactional_id", e.TransactionalID, "producer_id", e.Producer)
		}
		if e.Partition.Topic != "" {
			pairs = append(pairs, "partition", e.Partition.String())
		}
		if e.Err != nil {
			pairs = append(pairs, "error", e.Err)
		}
		logger.Log(context.Background(), line.level, line.message, pairs...)
	}
}

// outliveTerminal keeps the process running if its terminal or the reader of its log goes away,
// or if a tool that rotates logs sends SIGHUP. Call the result at the end.
func outliveTerminal(logger *slog.Logger) (stop func()) {
	signal.Ignore(syscall.SIGPIPE)
	hangUps := make(chan os.Signal, 1)
	signal.Notify(hangUps, syscall.SIGHUP)
	go func() { // ends with stop
		for range hangUps {
			logger.Info("got SIGHUP, and goes on: properties are read at the start only")
		}
	}()
	return func() {
		signal.Stop(hangUps)
		close(hangUps)
	}
}
