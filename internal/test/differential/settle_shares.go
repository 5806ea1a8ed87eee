package differential

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/replay"
)

// Kafka's share groups do much in the background, between its group coordinator, its share coordinator and the
// leader of a partition. The functions in this file wait for that, with requests that oncelog does not get.

// ownShares is the share group with which the run finds out how far Kafka is.
const ownShares = own + "-shares"

// awaitShares waits until Kafka's share coordinator has done what was queued. It answers a write after all earlier
// ones, and the second write follows those that were on their way during the first.
func (r *Run) awaitShares(p *replay.Player) error {
	written := 0
	return r.await("the share coordinator is ready", func() (bool, error) {
		resp, err := p.Ask(&kmsg.AlterShareGroupOffsetsRequest{GroupID: ownShares, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: own, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}},
		}}})
		if err != nil {
			return false, err
		}
		if a := resp.(*kmsg.AlterShareGroupOffsetsResponse); a.ErrorCode == errorcode.None && a.Topics[0].Partitions[0].ErrorCode == errorcode.None {
			written++
		}
		return written == 2, nil
	})
}

// aside sends a request to Kafka alone, and returns its answer.
func (t *trial) aside(api string, version int, request object) any {
	step, err := normal(object{"send": api, "version": version, "request": request, "on": "aside", "mine": true})
	if t.fail(err); t.ended {
		return nil
	}
	a, err := t.kafka.Play(step)
	t.fail(err)
	return a.Value
}

// sharePartitions returns the partitions in which Kafka has initialized the share group.
func (g *gen) sharePartitions() (all []place) {
	answer := g.trial.aside("DescribeShareGroupOffsets", 0, object{"Groups": []any{object{"GroupID": "$g"}}})
	for _, t := range elements(answer, "Groups", 0, "Topics") {
		for _, p := range elements(t, "Partitions") {
			all = append(all, place{at(t, "TopicID"), at(p, "Partition").(int64)})
		}
	}
	return all
}

// awaitInitialized waits until Kafka has initialized the share group in all partitions of some topics.
func (g *gen) awaitInitialized(names []any) {
	var wanted []place
	for _, t := range elements(g.trial.aside("Metadata", 12, object{}), "Topics") {
		if slices.Contains(names, at(t, "Topic")) {
			for _, p := range elements(t, "Partitions") {
				wanted = append(wanted, place{at(t, "TopicID"), at(p, "Partition").(int64)})
			}
		}
	}
	g.trial.fail(g.trial.run.await(fmt.Sprint("the share group has ", names), func() (bool, error) {
		have := g.sharePartitions()
		return g.trial.ended || !slices.ContainsFunc(wanted, func(p place) bool { return !slices.Contains(have, p) }), nil
	}))
}

// loader is the member whose session keeps the share partitions in Kafka's memory.
const loader = "$loader"

// load makes Kafka load the share partitions and notice a new log start. Otherwise the first fetch would get nothing.
// A negative number of records does that without acquiring any.
func (g *gen) load(partitions []place) {
	fresh := slices.ContainsFunc(partitions, func(p place) bool { return !g.shares.loaded[p] })
	if !fresh && !g.deleted {
		return
	}
	request := object{"GroupID": "$g", "MemberID": loader, "MaxBytes": 1 << 20, "MaxRecords": -1, "Topics": shareTopics(partitions, nil)}
	if fresh {
		g.trial.aside("ShareFetch", 1, request)
		g.trial.fail(g.trial.run.awaitShares(g.trial.kafka))
		for _, p := range partitions {
			g.shares.loaded[p] = true
		}
	}
	if g.deleted { // A new log start ends locks, so both brokers have to notice it at the same step.
		g.administrator().send("ShareFetch", 1, request, object{"on": "loader"})
	} else {
		g.trial.aside("ShareFetch", 1, request)
	}
	if fresh { // Kafka has chosen the start offsets now, so oncelog has to as well.
		request = maps.Clone(request)
		request["MemberID"] = "$first"
		g.administrator().send("ShareFetch", 1, request)
		g.administrator().send("ShareAcknowledge", 1, object{"GroupID": "$g", "MemberID": "$first", "ShareSessionEpoch": -1})
	}
}

// drain accepts all records that are left. After a load, Kafka would deliver them in other portions.
func (g *gen) drain() {
	w, a := worker{name: "last", read: map[place]bool{}}, g.administrator()
	partitions := slices.DeleteFunc(g.sharePartitions(), func(p place) bool { return !g.shares.loaded[p] })
	for epoch := 0; epoch == 0 || len(w.held) > 0; epoch++ {
		acks := map[place][]any{}
		slices.SortFunc(w.held, compareHeld)
		for _, r := range w.held {
			acks[r.place] = append(acks[r.place], object{"FirstOffset": r.first, "LastOffset": r.last, "AcknowledgeTypes": []any{accept}})
		}
		if w.held = nil; epoch > 0 {
			a.send("ShareAcknowledge", 1, object{"GroupID": "$g", "MemberID": w.id(), "ShareSessionEpoch": 2*epoch - 1, "Topics": shareTopics(partitions, acks)})
		}
		w.take(a.send("ShareFetch", 1, object{"GroupID": "$g", "MemberID": w.id(), "ShareSessionEpoch": 2 * epoch, "MaxBytes": 1 << 20,
			"MaxRecords": recordsMax, "BatchSize": recordsMax, "Topics": shareTopics(partitions, nil)}))
	}
	a.send("ShareAcknowledge", 1, object{"GroupID": "$g", "MemberID": w.id(), "ShareSessionEpoch": -1})
}

// unload closes all sessions, and makes Kafka forget the share partitions. It does that when the connection of the
// group's last session ends, and otherwise goes on with a state that an administrator has replaced.
func (g *gen) unload() {
	for i := range g.shares.workers {
		if w := &g.shares.workers[i]; w.epoch > 0 {
			w.learn(-1, g.administrator().send("ShareAcknowledge", 1, object{"GroupID": "$g", "MemberID": w.id(), "ShareSessionEpoch": -1}))
		}
	}
	if len(g.shares.loaded) == 0 || g.trial.ended {
		return
	}
	if g.shares.fromEnd { // Kafka would choose the start offsets again, because it stores them only with a change.
		g.trial.endAt("Kafka chooses the start offsets of a share group again")
		return
	}
	g.drain()
	clear(g.shares.loaded)
	_, err := g.trial.kafka.Play(object{"disconnect": "aside"})
	g.trial.fail(err)
	g.trial.fail(g.trial.run.await("the last share session has ended", func() (bool, error) {
		answer := g.trial.aside("ShareAcknowledge", 1, object{"GroupID": "$g", "MemberID": loader, "ShareSessionEpoch": 1000})
		return code(answer) != errorcode.InvalidShareSessionEpoch, nil
	}))
	g.trial.fail(g.trial.run.awaitShares(g.trial.kafka))
}
