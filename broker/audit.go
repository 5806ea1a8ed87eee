package broker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
)

// changeKind is a kind of administrative change.
type changeKind int

const (
	topicCreated changeKind = iota
	topicDeleted
	partitionsAdded
	partitionReassigned
	recordsDeleted
	configChanged
	logLevelChanged
	rulesAdded
	rulesRemoved
	passwordSet
	passwordDeleted
	quotaChanged
	groupDeleted
	membersRemoved
	offsetsSet
	shareOffsetsSet
	offsetsDeleted
	transactionAborted
	markersWritten
	outcomeForced
	nodeAdded
	standbyAdded
	roleChanged
	nodeRemoved
	leadMoved
	levelRaised
	changeKinds // their number
)

// changeMessages has the message of the log line of each kind.
var changeMessages = [changeKinds]string{
	topicCreated:        "created a topic",
	topicDeleted:        "deleted a topic",
	partitionsAdded:     "added partitions",
	partitionReassigned: "reassigned a partition",
	recordsDeleted:      "deleted records",
	configChanged:       "changed a configuration",
	logLevelChanged:     "changed a configuration",
	rulesAdded:          "added ACLs",
	rulesRemoved:        "removed ACLs",
	passwordSet:         "set a password",
	passwordDeleted:     "deleted a password",
	quotaChanged:        "changed a quota",
	groupDeleted:        "deleted a group",
	membersRemoved:      "removed members from a group",
	offsetsSet:          "set offsets of a group without being a member",
	shareOffsetsSet:     "set offsets of a share group",
	offsetsDeleted:      "deleted offsets of a group",
	transactionAborted:  "aborted a transaction and fenced its producer",
	markersWritten:      "ended a transaction by writing its markers",
	outcomeForced:       "forced the outcome of a prepared transaction",
	nodeAdded:           "added a node to the cluster",
	standbyAdded:        "added a standby to the cluster",
	roleChanged:         "changed the role of a node",
	nodeRemoved:         "removed a node from the cluster",
	leadMoved:           "moved the leadership of the cluster",
	levelRaised:         "raised the feature level of the cluster",
}

// auditLog logs every administrative change and every denied request, with the user who sent it.
// The node that decides writes the line, so the leader writes it for a forwarded request. Handlers
// report changes with logChange; access.may reports denials.
type auditLog struct {
	logger  *slog.Logger
	level   *slog.LevelVar // of logger; nil: clients cannot change it
	changes [changeKinds]*clientlog.Log
	denials *clientlog.Log
}

func (a *auditLog) init(logger *slog.Logger, level *slog.LevelVar) {
	a.logger, a.level = logger, level
	for kind, message := range changeMessages {
		a.changes[kind] = clientlog.Changes(logger, message)
	}
	a.denials = clientlog.Warnings(logger, "denied a request")
}

// flush writes how many lines of each kind were omitted.
func (a *auditLog) flush() {
	for kind := range a.changes {
		a.changes[kind].Flush()
	}
	a.denials.Flush()
}

// auditor writes the lines of one request to the audit log.
type auditor struct {
	log    *auditLog
	client *clientInfo
	api    int16
	denied *auth.Action // the last action that was logged as denied
}

// logChange logs a change that the request has made, unless err is set. It returns err. The resource
// is logged under the key, followed by more pairs of key and value, which must not have a secret.
func (a *auditor) logChange(err error, kind changeKind, key string, resource any, more ...any) error {
	level := slog.LevelInfo
	if kind == logLevelChanged && err == nil { // the new level must not hide who has set it
		level = max(level, a.log.level.Level())
	}
	if err != nil || !a.log.logger.Enabled(context.Background(), level) {
		return err
	}
	var about clientlog.Subject
	if name, chosen := resource.(string); chosen {
		// A consumer without membership commits all the time.
		if resource = clientlog.Shorten(name); kind == offsetsSet {
			about = clientlog.Subject{User: a.client.user, Resource: name}
		}
	}
	l := a.log.changes[kind]
	if omitted, admitted := l.Admit(about, time.Now()); admitted {
		l.Write(level, omitted, a.withSender(append([]any{key, resource}, more...)))
	}
	return nil
}

// logDenial logs that the ACLs deny an action of the request. A request that repeats the action
// for several partitions gets one line.
func (a *auditor) logDenial(denied auth.Action) {
	if a.denied != nil && *a.denied == denied {
		return
	}
	a.denied = new(denied)
	l := a.log.denials
	about := clientlog.Subject{User: a.client.user, Resource: denied.Name,
		Action: int(denied.Kind)<<8 | int(denied.Operation)}
	if omitted, admitted := l.Admit(about, time.Now()); admitted {
		l.Write(slog.LevelWarn, omitted, a.withSender([]any{
			"api", kmsg.NameForKey(a.api), "operation", denied.Operation.String(),
			strings.ToLower(denied.Kind.String()), clientlog.Shorten(denied.Name),
		}))
	}
}

// withSender appends who has sent the request to the pairs of a log line.
func (a *auditor) withSender(pairs []any) []any {
	pairs = append(pairs, "by", clientlog.Shorten(a.client.user), "client", a.client.ip(),
		"client_id", clientlog.Shorten(a.client.id))
	if from := a.client.origin; from != nil {
		pairs = append(pairs, "via_node", from.node)
	}
	return pairs
}

// listedMax limits the elements of a list in a log line.
const listedMax = 10

// listed is a list in a log line. Its text is built only if the line is written.
type listed[T any] struct {
	all  []T
	text func(T) string
}

// listOf returns a log value with the first elements of a list, and the number of the others.
func listOf[T any](all []T, text func(T) string) slog.LogValuer { return listed[T]{all, text} }

func (l listed[T]) LogValue() slog.Value {
	var parts []string
	for _, element := range l.all[:min(len(l.all), listedMax)] {
		parts = append(parts, l.text(element))
	}
	if more := len(l.all) - listedMax; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return slog.StringValue(strings.Join(parts, "; "))
}
