package protocol

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// ErrMalformed: bytes from another node are not what they should be.
var ErrMalformed = errors.New("malformed")

// State is what a node does with its store.
type State uint8

// The states. Their numbers are part of the greeting.
const (
	StateUnknown  State = iota // the node has not answered
	StateWaiting               // for the cluster to be founded, or to be admitted to it
	StateCopying               // from another node
	StateOpening               // its store, or it replays the Raft log
	StateFollower              // it applies what the leader commits
	StateLeader                // it takes appends
	StateClosing               // the node is being stopped
)

func (s State) String() string {
	names := [...]string{"unknown", "waiting", "copying", "opening", "follower", "leader", "closing"}
	if int(s) >= len(names) {
		s = StateUnknown
	}
	return names[s]
}

// Greeting is what a node says of itself several times a second, and what it answers. It is JSON,
// so that a later version can add fields.
type Greeting struct {
	Node     int32    `json:"node"`
	Address  string   `json:"address"` // at which it listens, by its own list
	Founding Founding `json:"founding"`
	Replica  uint64   `json:"replica"`
	Started  int64    `json:"started"` // Unix time of the node's start in nanoseconds; identifies the process
	Serial   uint64   `json:"serial"`  // rises while the node's loop runs

	// Of a node without a cluster.
	Listed Members `json:"listed,omitzero"`  // the nodes that it was started with
	Topics int     `json:"topics,omitempty"` // in its plain store
	Called string  `json:"called,omitempty"` // the address of a node of an existing cluster that greets it

	Members  Members `json:"members,omitzero"`
	State    State   `json:"state"`
	Term     uint64  `json:"term"`
	Leads    bool    `json:"leads,omitempty"`  // it is Raft's leader in Term
	InSync   []int32 `json:"inSync,omitempty"` // of a leader: the voters that are caught up
	Last     uint64  `json:"last"`             // index of its last entry
	LastTerm uint64  `json:"lastTerm"`         // of that entry
	Applied  uint64  `json:"applied"`
	Needs    uint64  `json:"needs"`             // it needs no entry up to this index from others
	Damaged  int     `json:"damaged,omitempty"` // partitions

	// Release 0.5.0 sends neither field.
	Written  int64 `json:"written,omitempty"`  // bytes of the entries that were committed since its start
	SlowCopy bool  `json:"slowCopy,omitempty"` // it copies the store, and does not gain on the writes

	// Lacks is how many entries its store is known to lack for being as of one instant. Release 0.5.0 sends none.
	Lacks uint64 `json:"lacks,omitempty"`

	// Patience is how long a leader should wait for a commit before it gives up. Release 0.6.0 sends none.
	Patience time.Duration `json:"patience,omitempty"`

	// From feature level 5 on.
	Standby   *Standby `json:"standby,omitempty"`   // nil unless the node is one
	Compacted uint64   `json:"compacted,omitempty"` // see Member.CompactsTo
	// These are sent only while the cluster has a standby.
	Uptime time.Duration `json:"uptime,omitempty"` // since Started, by a clock that is never set
	Starts []Start       `json:"starts,omitempty"`
	Timers string        `json:"timers,omitempty"` // that its broker runs as the leader

	Version   string `json:"version,omitempty"`
	LevelMax  int    `json:"levelMax"`
	FreeBytes int64  `json:"freeBytes"` // -1: unknown
	Info      []byte `json:"info,omitempty"`
	URL       string `json:"url,omitempty"` // release 0.3.0 sends none

	// What is not replicated, and decides what is deleted. Release 0.3.0 sends neither field.
	Clock    *clock.Reading    `json:"clock,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
}

// Standby is what a standby reports of itself.
type Standby struct {
	// Has says for each process, by its Greeting.Started, up to which of its uptimes the standby has all that was
	// acknowledged. Unlike an age, that stays true however late the greeting arrives.
	Has     map[int64]time.Duration `json:"has,omitempty"`
	Follows Following               `json:"follows,omitzero"`
	Problem string                  `json:"problem,omitempty"`
}

// Start identifies one start of a node that was the only voter.
type Start struct {
	Token uint64 `json:"token"`
	Last  uint64 `json:"last"` // the index of its last entry then
}

// Following is the start of a sole voter whose entries a standby takes.
type Following struct {
	Replica uint64 `json:"replica"`
	Token   uint64 `json:"token"`
	Refuses bool   `json:"refuses,omitempty"` // a later start of that voter may lack entries that the standby has
}

// Encode returns the bytes of a greeting.
func (g *Greeting) Encode() []byte {
	b, _ := json.Marshal(g) // no field can fail
	return b
}

// DecodeGreeting returns a greeting that does not alias b. Errors: ErrMalformed.
func DecodeGreeting(b []byte) (*Greeting, error) {
	g := new(Greeting)
	err := json.Unmarshal(b, g)
	if err == nil {
		err = errors.Join(g.Listed.Check(), g.Members.Check())
	}
	if err == nil && (g.Replica == 0 || g.Node < 0) {
		err = errors.New("it names no node")
	}
	if err != nil {
		return nil, fmt.Errorf("%w greeting: %w", ErrMalformed, err)
	}
	return g, nil
}
