package erasure

import (
	"flag"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

var oneIn = flag.Uint("erasure.sample", 150, "play one in so many combinations; 1: all")

// promised is the time in which the manual promises to erase a value, unless Options.ErasureTime raises it.
const promised = 15 * time.Second

// setting is the machines on which a value is removed, and what happens to them.
type setting struct {
	name        string
	nodes       int // 0: one store
	durability  oncelog.Durability
	erasureTime time.Duration

	before func(*run) // is called before the removal; may be nil
	fault  func(*run) // is called when the time after has passed since the removal; may be nil
	after  time.Duration
}

var settings = []setting{
	{name: "store"},
	{name: "store with os durability", durability: oncelog.DurabilityOS},
	{name: "store with a longer time", erasureTime: time.Minute},
	{name: "store killed", fault: (*run).restartAll, after: time.Second},
	{name: "store with os durability killed", durability: oncelog.DurabilityOS, fault: (*run).restartAll, after: time.Second},

	{name: "cluster", nodes: 3},
	{name: "follower down", nodes: 3, before: (*run).killFollower},
	{name: "follower down after 2 s", nodes: 3, fault: (*run).killFollower, after: 2 * time.Second},
	{name: "follower down after 4 s", nodes: 3, fault: (*run).killFollower, after: 4 * time.Second},
	{name: "follower down after 9 s", nodes: 3, fault: (*run).killFollower, after: 9 * time.Second},
	{name: "leader down after 1 s", nodes: 3, fault: (*run).killLeader, after: time.Second},
	{name: "cluster killed", nodes: 3, fault: (*run).restartAll, after: time.Second},
	{name: "cluster killed and follower down", nodes: 3, after: time.Second, fault: func(r *run) {
		r.restartAll()
		r.pass(9 * time.Second)
		r.killFollower()
	}},
	{name: "follower down with a longer time", nodes: 3, erasureTime: time.Minute, fault: (*run).killFollower, after: 25 * time.Second},
}

// load is the batches that go on arriving, five in a second.
type load struct{ name, value string }

var loads = []load{{"idle", ""}, {"small batches", "small"}, {"large batches", large}}

// past is whether records of another topic were removed just before. The value then waits longest for each timer.
type past struct {
	name         string
	hasJustBegun bool
}

var pasts = []past{{"first removal", false}, {"after another removal", true}}

// combination is one run of the sweep.
type combination struct {
	way     way
	setting setting
	load    load
	past    past
}

func (c combination) String() string {
	return fmt.Sprintf("%s/%s/%s/%s", c.way.name, c.setting.name, c.load.name, c.past.name)
}

func combinations() (all []combination) {
	for _, w := range ways {
		for _, s := range settings {
			if w.needsAllNodes && s.before != nil {
				continue
			}
			for _, l := range loads {
				for _, p := range pasts {
					all = append(all, combination{w, s, l, p})
				}
			}
		}
	}
	return all
}

// isSampled reports whether a combination is played. Each sample has every way on one store, and the combinations in
// which the delays add up most. The others depend only on their names, so a new row leaves the sample as it is.
func (c combination) isSampled() bool {
	name := c.String()
	switch {
	case strings.HasSuffix(name, "/store/large batches/first removal"),
		name == "DeleteRecords/follower down/large batches/first removal",
		name == "DeleteRecords/follower down after 9 s/large batches/after another removal",
		name == "DeleteRecords/follower down after 2 s/small batches/after another removal":
		return true
	}
	return uint(crc32.ChecksumIEEE([]byte(name)))%*oneIn == 0
}

func TestSweep(t *testing.T) {
	sample.Slow(t)
	for _, c := range combinations() {
		if !c.isSampled() {
			continue
		}
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { start(t, c).play() })
		})
	}
}
