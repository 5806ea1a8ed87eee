package tiersim

import (
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/tier"
)

// checkLaterSegmentsLeave uploads and deletes the records of a new topic. No earlier point knows that topic, so its
// segments must leave the bucket, whichever of these points stay.
func (e *emergency) checkLaterSegmentsLeave() {
	tp := oncelog.TopicPartition{Topic: "later"}
	e.must(e.store.CreateTopic(ctx, tp.Topic, configOf(tp.Topic)), "create %s", tp.Topic)
	l, err := owner.Inside(e.store).Log(tp)
	e.must(err, "%s", tp)
	key := tier.KeyOf(l)
	objects := func() []string {
		return slices.DeleteFunc(e.history.bucket.Names(), func(name string) bool {
			n, isSegment := tier.ParseObject(name)
			return !isSegment || n.Key != key
		})
	}
	logs := maps.Clone(e.model.logs)
	e.send(nil, "", tp)
	e.model.logs = logs
	e.must(l.Roll(), "roll %s", tp)
	err = e.store.SyncTier(ctx) // A missing segment makes it fail.
	if len(objects()) == 0 {
		e.fail("no segment of %s was uploaded: %v", tp, err)
	}
	e.must(e.store.DeleteTopic(ctx, tp.Topic), "delete %s", tp.Topic)
	const stepsMax = 4 // the retirement, the next point, the expiry of the one before, and the deletion
	for step := 0; len(objects()) > 0; step++ {
		if step == stepsMax && e.deleteDamagedPoints() {
			step = 0
		}
		if step == stepsMax {
			e.fail("the bucket has objects that neither a store nor a point needs:\n%s", strings.Join(objects(), "\n"))
		}
		e.outlastPoints()
	}
}

// deleteDamagedPoints deletes the points that a fault has damaged, as their error advises, and reports whether there were any.
// Such a point stays while a segment is missing, and nothing shows which segments it needs.
func (e *emergency) deleteDamagedPoints() (found bool) {
	for _, name := range e.history.bucket.Names() {
		if _, isPoint := pointID(name); isPoint && e.flipped[name] && len(recordsOf(e.history.bucket, name)) == 0 {
			e.note("the damaged point %s is deleted", name)
			e.history.bucket.Remove(name)
			found = true
		}
	}
	return found
}

// checkHoldsOnlyItsOwn checks that a point which stays holds no later segment, and that it can still be restored after
// the store has deleted its tiered records.
func (e *emergency) checkHoldsOnlyItsOwn(point string) {
	e.trimAll(events)
	e.checkLaterSegmentsLeave()
	e.restore(point, e.origins[point].models).abandonAndForget()
}
