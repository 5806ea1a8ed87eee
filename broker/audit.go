package broker

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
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
	groupDeleted
	membersRemoved
	offsetsSet
	offsetsDeleted
	transactionAborted
	markersWritten
	nodeAdded
	nodeRemoved
	leadMoved
	levelRaised
	changeKinds // their number
)

// changeMessages has the message of the log line of each kind.
var changeMessages = [changeKinds]string{
	topicCreated:        "made a topic",
	topicDeleted:        "deleted a topic",
	partitionsAdded:     "added partitions",
	partitionReassigned: "reassigned a partition",
	recordsDeleted:      "deleted records",
	configChanged:       "changed a configuration",
	logLevelChanged:     "changed a configuration",
	rulesAdded:          "added access rules",
	rulesRemoved:        "removed access rules",
	passwordSet:         "set a password",
	passwordDeleted:     "deleted a password",
	groupDeleted:        "deleted a group",
	membersRemoved:      "removed members from a group",
	offsetsSet:          "set offsets of a group without being a member",
	offsetsDeleted:      "deleted offsets of a group",
	transactionAborted:  "aborted a transaction and fenced its producer",
	markersWritten:      "ended a transaction by writing its markers",
	nodeAdded:           "added a node to the cluster",
	nodeRemoved:         "removed a node from the cluster",
	leadMoved:           "moved the leadership of the cluster",
	levelRaised:         "raised the feature level of the cluster",
}

// auditLog logs every administrative change and every denied request, with the user who sent it.
// The node that decides writes the line, so the leader writes it for a forwarded request. Handlers
// report changes with logChange; call.may reports denials.
type auditLog struct {
	changes [changeKinds]clientLog
	denials clientLog
}

func (a *auditLog) init(logger *slog.Logger) {
	for kind, message := range changeMessages {
		a.changes[kind] = clientLog{logger: logger, message: message, changes: true}
	}
	a.denials = clientLog{logger: logger, message: "denied a request"}
}

// flush writes how many lines of each kind were omitted.
func (a *auditLog) flush() {
	for kind := range a.changes {
		a.changes[kind].flush()
	}
	a.denials.flush()
}

// logChange logs a change that the request has made, unless err is set. It returns err. The resource
// is logged under the key, followed by more pairs of key and value, which must not have a secret.
func (c *call) logChange(err error, kind changeKind, key string, resource any, more ...any) error {
	level := slog.LevelInfo
	if kind == logLevelChanged && err == nil { // the new level must not hide who has set it
		level = max(level, c.options.LogLevel.Level())
	}
	if err != nil || !c.logger.Enabled(c.ctx, level) {
		return err
	}
	var about logSubject
	if name, chosen := resource.(string); chosen {
		if resource = shortened(name); kind == offsetsSet { // a consumer without membership commits all the time
			about = logSubject{user: c.user, resource: name}
		}
	}
	l := &c.audit.changes[kind]
	if omitted, admitted := l.admit(about, time.Now()); admitted {
		l.write(level, omitted, c.withSender(append([]any{key, resource}, more...)))
	}
	return nil
}

// logDenial logs that the ACLs deny an action of the request. A request that repeats the action
// for several partitions gets one line.
func (c *call) logDenial(denied action) {
	if c.denied != nil && *c.denied == denied {
		return
	}
	c.denied = new(denied)
	l, about := &c.audit.denials, logSubject{c.user, denied.name, int(denied.kind)<<8 | int(denied.operation)}
	if omitted, admitted := l.admit(about, time.Now()); admitted {
		l.write(slog.LevelWarn, omitted, c.withSender([]any{"api", kmsg.NameForKey(c.header.key), "operation", denied.operation.String(),
			strings.ToLower(denied.kind.String()), shortened(denied.name)}))
	}
}

// withSender appends who has sent the request to the pairs of a log line.
func (c *call) withSender(pairs []any) []any {
	pairs = append(pairs, "by", shortened(c.user), "client", c.ip(), "client_id", shortened(c.clientID))
	if from := c.conn.origin; from != nil {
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
