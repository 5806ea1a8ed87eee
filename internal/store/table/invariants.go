package table

import "github.com/oncelog/oncelog/internal/basics/invariant"

// replayMax is the most offsets of a partition that an assertion replays.
const replayMax = 4096

// assertVerdict compares the result of a check with a replay. It gives up if that would be long, or lacks records.
func (v *View) assertVerdict(by Attempt, at stage, lost *row) {
	all, isWhole := v.replay(replayMax)
	for i := 0; i < len(v.rows) && isWhole && lost == nil; i++ {
		r := &v.rows[i]
		if why := r.violation(all.of(r.digest), by.Producer, at); why != "" && v.isRowChecked(r, at) {
			invariant.Check(false, "the key %q of table %q has passed the check, although %s", r.key(), v.table.name, why)
		}
	}
	if isWhole && lost != nil && len(all.of(lost.digest)) == 0 {
		isYielding := at == beforeAppend && by.IsRepeated // to a claim, which may have ended
		invariant.Check(isYielding || lost.isTorn || lost.wasOutdated || v.gaps != v.table.gaps,
			"the key %q of table %q has failed the check, although nobody has written it", lost.key(), v.table.name)
	}
}

// violation returns why a row must not pass the check after some records of its key, or "".
func (r *row) violation(records history, producer int64, at stage) string {
	newest := map[int]replayed{} // committed, in each partition
	own := map[int]bool{}
	blockers := map[int]bool{}
	for _, e := range records {
		switch {
		case e.outcome.isAborted:
		case e.outcome.isCommitted:
			newest[e.partition] = e
			delete(blockers, e.partition)
		case e.producer == producer:
			own[e.partition] = at == afterAppend && r.isPut
		case !own[e.partition]:
			blockers[e.partition] = true
		default:
			delete(blockers, e.partition)
		}
	}
	if len(blockers) > 0 {
		return "an ongoing transaction has written it"
	}
	for partition, e := range newest {
		wasSeen := r.seen.values > 0 && r.seen.partition == partition
		isDeletedSince := e.isTombstone && wasSeen
		isPutSince := !e.isTombstone && (!wasSeen || r.seen.offset != e.offset)
		if r.isRead && (isDeletedSince || isPutSince) {
			return "it has changed since it was read"
		}
	}
	return ""
}
