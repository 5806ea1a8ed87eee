package node

import (
	"log/slog"
)

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventWaiting        EventKind = "waiting"         // for other nodes; repeated while it lasts
	EventFounded        EventKind = "founded"         // this node has founded the cluster
	EventJoined         EventKind = "joined"          // this node has taken the cluster's id
	EventLeader         EventKind = "leader"          // the leader has changed
	EventRole           EventKind = "role"            // the store has begun to follow or to lead
	EventMembers        EventKind = "members"         // a change of the members was committed
	EventCopy           EventKind = "copy"            // a copy from another node has begun or ended
	EventCopyFailed     EventKind = "copy failed"     // it will be repeated
	EventCopySlow       EventKind = "copy slow"       // it does not gain on the writes; repeated while that lasts
	EventStoreFailed    EventKind = "store failed"    // it will be opened again
	EventDiskSlow       EventKind = "disk slow"       // it holds up the leader; repeated while that lasts
	EventStranger       EventKind = "stranger"        // a node that does not fit this cluster was refused
	EventDamage         EventKind = "damage"          // of partitions or old entries; other nodes have them
	EventReplicaDropped EventKind = "replica dropped" // the node joins again, as after a wiped disk
	EventFull           EventKind = "full"            // a disk is nearly full
	EventRoom           EventKind = "room"            // data is taken again
	EventExposed        EventKind = "exposed"         // other users of the machine can read the Raft log
	EventDisagreement   EventKind = "disagreement"    // the clocks of nodes differ, or their settings that delete data
)

// Event is something for the operator's log. It prints as a sentence.
type Event struct {
	Kind EventKind
	Text string
}

func (e Event) String() string { return e.Text }

// Level returns the level at which the event is logged.
func (e Event) Level() slog.Level {
	switch e.Kind {
	case EventFounded, EventJoined, EventLeader, EventRole, EventMembers, EventCopy, EventRoom:
		return slog.LevelInfo
	}
	return slog.LevelWarn
}
