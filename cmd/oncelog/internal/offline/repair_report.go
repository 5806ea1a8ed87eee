package offline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/log"
)

// More states of partitions and directories.
const (
	stateSound    = "sound"
	stateDamaged  = "damaged"
	stateRepaired = "repaired"
)

// repairSums are the sums over the partitions of a directory.
type repairSums struct {
	damaged, refused                  int
	keptBytes, lostBytes, lostOffsets int64
}

// show prints the damaged files, a row for each damaged partition with its damage below, and
// the sums. err is the error of an incomplete repair, or nil.
func (r *repair) show(err error) {
	if r.report == nil || err != nil && len(r.report.Files)+len(r.report.Partitions) == 0 {
		return // nothing was checked
	}
	w := r.Out
	for i := range r.report.Files {
		f := &r.report.Files[i]
		w.Begin("file")
		w.String("path", f.Path)
		w.String("effect", f.Effect)
		optionalString(w, "copy", f.Kept)
		w.String("reason", f.Reason)
		w.End()
	}
	var sums repairSums
	for i := range r.report.Partitions {
		r.partition(&r.report.Partitions[i], &sums)
	}
	verdict := stateDamaged
	switch {
	case err != nil:
		verdict = stateFailed
	case r.report.Sound && r.report.Needed(), r.leftOnlyHoles():
		verdict = stateRepaired
	case r.report.Sound:
		verdict = stateSound
	}
	w.Begin("summary")
	w.String("verdict", verdict)
	w.Bool("applied", r.apply)
	w.Int("partitions", int64(len(r.report.Partitions)))
	w.Int("damaged", int64(sums.damaged))
	w.Int("refused", int64(sums.refused))
	w.Size("kept_bytes", sums.keptBytes)
	w.Size("lost_bytes", sums.lostBytes)
	w.Int("lost_offsets", sums.lostOffsets)
	w.End()
}

func (r *repair) partition(p *oncelog.PartitionRepair, sums *repairSums) {
	sums.keptBytes += p.Bytes
	state := stateDamaged
	isRefused := p.Err != nil && !errors.Is(p.Err, fsck.ErrHole)
	switch {
	case isRefused:
		sums.refused++
		state = stateRefused
	case p.Err != nil: // it stays damaged until a repair has the bucket
	case !p.Needed() && len(p.Steps) == 0:
		return
	case !p.Needed():
		state = stateSound
	case len(p.Kept) > 0 || (r.apply && r.report.Sound) || r.leftOnlyHoles():
		state = stateRepaired
	}
	if !isRefused && (p.Needed() || p.Err != nil) {
		sums.damaged++
	}
	sums.lostBytes, sums.lostOffsets = sums.lostBytes+p.LostBytes(), sums.lostOffsets+p.LostOffsets()
	w := r.Out
	w.Begin("partition")
	w.String("partition", p.Partition.String())
	w.String("state", state)
	w.OptionalInt("log_start", p.LogStart, !isRefused)
	w.OptionalInt("log_end", p.LogEnd, !isRefused)
	w.Int("kept_batches", p.Batches)
	w.Size("kept_bytes", p.Bytes)
	w.Size("lost_bytes", p.LostBytes())
	w.Int("lost_offsets", p.LostOffsets())
	optionalString(w, "copy", strings.Join(p.Kept, " "))
	reason := ""
	if p.Err != nil {
		reason = p.Err.Error()
	}
	optionalString(w, "reason", reason)
	w.End()
	for i := range p.Steps {
		r.step(p, &p.Steps[i])
	}
	for i := range p.Transactions {
		r.transaction(p, &p.Transactions[i])
	}
	for _, name := range p.Unsure {
		r.child(p, "unsure")
		w.String("unsure", name)
		w.String("reason", "what it did last may be lost")
		w.End()
	}
}

// child begins a row below a partition. In JSON the row includes the partition.
func (r *repair) child(p *oncelog.PartitionRepair, kind string) {
	r.Out.BeginChild(kind)
	if r.Out.JSON {
		r.Out.String("partition", p.Partition.String())
	}
}

func (r *repair) step(p *oncelog.PartitionRepair, s *log.RepairStep) {
	w := r.Out
	lost := s.Next - s.First
	r.child(p, "step")
	w.String("action", string(s.Kind))
	w.OptionalInt("offset", s.First, s.Kind != log.RepairRebuild)
	w.Int("lost_offsets", lost)
	w.Int("bytes", s.Bytes)
	w.Int("batches", s.Batches)
	w.OptionalInt("producer_id", s.Producer.ID, s.Producer != batch.NoProducer)
	w.String("path", s.File)
	w.Int("position", s.Pos)
	w.String("reason", s.Reason)
	w.End()
}

func (r *repair) transaction(p *oncelog.PartitionRepair, t *log.RepairTransaction) {
	w := r.Out
	r.child(p, "transaction")
	w.String("transaction", fmt.Sprintf("of producer %d, epoch %d", t.Producer.ID, t.Producer.Epoch))
	w.Int("first_offset", t.First)
	w.String("outcome", t.Outcome)
	w.OptionalInt("marker_offset", t.Marker, t.Marker >= 0)
	loses := "may lose records or its marker"
	if t.Certain {
		loses = "loses records or its marker"
	}
	w.String("reason", loses)
	w.End()
}
