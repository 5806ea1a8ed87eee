package broker

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/share"
)

// ShareOptions configures share groups (KIP-932), in which any number of members take records of the same
// partitions and acknowledge them one by one. The zero value has Kafka's defaults.
type ShareOptions struct {
	MembersMax  int // of one group; 0: 200
	SessionsMax int // share sessions of all groups; 0: 2000

	Session   Bounded[time.Duration] // session timeout of members; 0: 45 s, and 45 s to 60 s
	Heartbeat Bounded[time.Duration] // their interval of heartbeats; 0: 5 s, and 5 s to 15 s
	// Lock is how long a member may hold a record before it is delivered again; 0: 30 s, and 15 s to 60 s.
	Lock Bounded[time.Duration]
	// DeliveryLimit is how often a record is delivered at most; 0: 5, and 2 to 10.
	DeliveryLimit Bounded[int]
	// LocksMax limits the records in flight of one group in one partition; 0: 2000, and 100 to 4000.
	LocksMax Bounded[int]

	// DeadLetterPrefix is what the name of a dead-letter topic must begin with; nil: "dlq.".
	DeadLetterPrefix *string
	// CreateDeadLetterTopics creates a group's dead-letter topic when it is first needed.
	CreateDeadLetterTopics bool
}

func (o ShareOptions) withDefaults() ShareOptions {
	type times = Bounded[time.Duration]
	o.MembersMax, o.SessionsMax = cmp.Or(o.MembersMax, 200), cmp.Or(o.SessionsMax, 2000)
	o.Session = o.Session.or(times{45 * time.Second, 45 * time.Second, time.Minute})
	o.Heartbeat = o.Heartbeat.or(times{5 * time.Second, 5 * time.Second, 15 * time.Second})
	o.Lock = o.Lock.or(times{30 * time.Second, 15 * time.Second, time.Minute})
	o.DeliveryLimit = o.DeliveryLimit.or(Bounded[int]{5, 2, 10})
	o.LocksMax = o.LocksMax.or(Bounded[int]{2000, 100, 4000})
	o.DeadLetterPrefix = cmp.Or(o.DeadLetterPrefix, new("dlq."))
	return o
}

// validate checks options that have their defaults.
func (o ShareOptions) validate() error {
	const longest = (1<<31 - 1) * time.Millisecond // that the protocol has room for
	switch {
	case o.MembersMax < 0 || o.SessionsMax < 0:
		return fmt.Errorf("%w: Shares has a negative limit, want 0 or more", oncelog.ErrInvalidOptions)
	case o.Session.Default <= o.Heartbeat.Default:
		return fmt.Errorf("%w: Shares.Session is %v, want more than Shares.Heartbeat, %v", oncelog.ErrInvalidOptions,
			o.Session.Default, o.Heartbeat.Default)
	}
	return cmp.Or(
		o.Session.check("Session", time.Millisecond, longest), o.Heartbeat.check("Heartbeat", time.Millisecond, longest),
		o.Lock.check("Lock", time.Millisecond, longest), o.DeliveryLimit.check("DeliveryLimit", 1, 1<<15-1),
		o.LocksMax.check("LocksMax", 1, 10_000))
}

// Bounded is a setting of share groups that clients can change for a single group.
type Bounded[T ~int | ~int64] struct {
	Default T // for groups that do not set it
	// Min and Max bound what a group may set. If they are 0, they are widened to include Default.
	Min, Max T
}

// or returns b with a standard in place of each 0. A standard bound is widened to hold the other two values.
func (b Bounded[T]) or(standard Bounded[T]) Bounded[T] {
	usual := cmp.Or(b.Default, standard.Default)
	return Bounded[T]{
		Default: usual,
		Min:     cmp.Or(b.Min, min(standard.Min, usual, cmp.Or(b.Max, usual))),
		Max:     cmp.Or(b.Max, max(standard.Max, usual, b.Min)),
	}
}

// check returns an error unless all values are from least to most, and in order.
func (b Bounded[T]) check(name string, least, most T) error {
	switch {
	case min(b.Default, b.Min) < least || max(b.Default, b.Max) > most:
		return fmt.Errorf("%w: Shares.%s and its bounds must be from %v to %v", oncelog.ErrInvalidOptions,
			name, least, most)
	case b.Default < b.Min || b.Default > b.Max:
		return fmt.Errorf("%w: Shares.%s is %v, want a value within its bounds, %v to %v", oncelog.ErrInvalidOptions,
			name, b.Default, b.Min, b.Max)
	}
	return nil
}

// The configurations of share groups.
const (
	shareHeartbeat       = "share.heartbeat.interval.ms"
	shareSession         = "share.session.timeout.ms"
	shareLock            = "share.record.lock.duration.ms"
	shareDeliveryLimit   = "share.delivery.count.limit"
	shareLocksMax        = "share.partition.max.record.locks"
	shareReset           = "share.auto.offset.reset"
	shareIsolation       = "share.isolation.level"
	shareRenew           = "share.renew.acknowledge.enable"
	shareDeadLetterTopic = "errors.deadletterqueue.topic.name"
	shareDeadLetterCopy  = "errors.deadletterqueue.copy.record.enable"
)

// numbers returns the numeric configurations of share groups, in the units in which clients set them.
func (o ShareOptions) numbers() map[string]Bounded[int64] {
	count := func(b Bounded[int]) Bounded[int64] {
		return Bounded[int64]{int64(b.Default), int64(b.Min), int64(b.Max)}
	}
	return map[string]Bounded[int64]{
		shareHeartbeat: inMilliseconds(o.Heartbeat), shareSession: inMilliseconds(o.Session),
		shareLock: inMilliseconds(o.Lock), shareDeliveryLimit: count(o.DeliveryLimit), shareLocksMax: count(o.LocksMax),
	}
}

func inMilliseconds(b Bounded[time.Duration]) Bounded[int64] {
	return Bounded[int64]{b.Default.Milliseconds(), b.Min.Milliseconds(), b.Max.Milliseconds()}
}

// config returns the settings of the store for a share group that has set some configurations. They were checked
// when they were set.
func (o ShareOptions) config(set map[string]string) share.Config {
	c := share.Config{
		LockDuration: o.Lock.Default, DeliveryLimit: o.DeliveryLimit.Default, LocksMax: o.LocksMax.Default,
		NoRenew: set[shareRenew] == "false", DeadLetterTopic: set[shareDeadLetterTopic],
		DeadLetterCopy: set[shareDeadLetterCopy] == "true",
	}
	setMilliseconds(&c.LockDuration, set, shareLock)
	for name, into := range map[string]*int{shareDeliveryLimit: &c.DeliveryLimit, shareLocksMax: &c.LocksMax} {
		if n, err := strconv.Atoi(set[name]); err == nil {
			*into = n
		}
	}
	if set[shareIsolation] == "read_committed" {
		c.Isolation = oncelog.ReadCommitted
	}
	c.Reset, c.ResetAge, _ = parseReset(set[shareReset]) // latest, if it is not set
	return c
}

// checkShareText checks the configurations of share groups that are texts.
func checkShareText(name, value string) error {
	want := ""
	switch name {
	case shareIsolation:
		if value != "read_committed" && value != "read_uncommitted" {
			want = "read_committed or read_uncommitted"
		}
	case shareReset:
		if _, _, ok := parseReset(value); !ok {
			want = "earliest, latest, or by_duration: and an ISO 8601 duration, as in by_duration:PT12H"
		}
	case shareDeadLetterTopic:
		if value != "" && (strings.HasPrefix(value, "__") || oncelog.CheckTopicName(value) != nil) {
			want = "the name of a topic that does not begin with __"
		}
	}
	if want == "" {
		return nil
	}
	return refusal.New(errorcode.InvalidConfig, fmt.Sprintf("%s is %.100q, want %s", name, value, want))
}

// isoDuration matches the durations of ISO 8601 that are not negative and have no unit above days.
var isoDuration = regexp.MustCompile(`(?i)^\+?P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:[.,]\d{0,9})?)S)?)?$`)

// parseReset reads a value of share.auto.offset.reset.
func parseReset(text string) (_ share.Reset, age time.Duration, ok bool) {
	if text == "earliest" {
		return share.ResetEarliest, 0, true
	}
	iso, found := strings.CutPrefix(text, "by_duration:")
	parts := isoDuration.FindStringSubmatch(iso)
	if !found || parts == nil || strings.ContainsAny(iso[len(iso)-1:], "PpTt") {
		return share.ResetLatest, 0, text == "latest"
	}
	seconds := 0.0
	for i, unit := range []float64{24 * 3600, 3600, 60, 1} {
		n, _ := strconv.ParseFloat(strings.Replace(parts[i+1], ",", ".", 1), 64) // 0 if the part is absent
		seconds += n * unit
	}
	const most = math.MaxInt64 / int64(time.Second)
	return share.ResetByDuration, time.Duration(min(seconds, float64(most)) * float64(time.Second)), true
}
