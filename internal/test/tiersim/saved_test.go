package tiersim

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// inPoints follows the records that restore points have during an emergency.
type inPoints struct {
	bucket  *membucket.Bucket // that has the points
	read    map[string]copies // by the name of a point's object
	records map[int64]place   // that a point has had, by their times
}

type place struct {
	tp     oncelog.TopicPartition
	offset int64
}

// described is the documented part of a point that says where its batches are.
type described struct {
	Partitions []struct {
		Segments []struct {
			Runs []struct {
				Pack      string
				Pos, Size int
			}
		}
	}
}

// recordsOf returns the records in the packs of a point, or none if it is damaged.
func recordsOf(b *membucket.Bucket, point string) copies {
	found := copies{}
	object, _ := b.Content(point)
	r, err := gzip.NewReader(bytes.NewReader(object))
	var text bytes.Buffer
	if err == nil {
		_, err = text.ReadFrom(r)
	}
	var p described
	if err != nil || json.Unmarshal(text.Bytes(), &p) != nil {
		return found
	}
	history, _, _ := strings.Cut(point, "/")
	for _, part := range p.Partitions {
		for _, s := range part.Segments {
			for _, run := range s.Runs {
				if pack, _ := b.Content(history + "/packs/" + run.Pack); len(pack) >= run.Pos+run.Size {
					found.add(pack[run.Pos:][:run.Size])
				}
			}
		}
	}
	return found
}

// checkPoints checks that a record of a restore point is still in a point or intact in a segment, unless a user or
// retention has deleted it. The model forgets a record whose offset is used again, so this keeps its own list.
func (e *emergency) checkPoints(step string, intact copies) {
	p, b := &e.inPoints, e.history.bucket
	if p.bucket != b { // the store has continued with another bucket
		*p = inPoints{bucket: b, read: map[string]copies{}, records: map[int64]place{}}
	}
	saved := copies{}
	for _, name := range b.Names() {
		if _, isPoint := pointID(name); isPoint && p.read[name] == nil {
			p.read[name] = recordsOf(b, name)
		}
		maps.Copy(saved, p.read[name])
	}
	for _, time := range slices.Sorted(maps.Keys(p.records)) {
		r := p.records[time]
		if !saved[time] && !intact[time] && r.offset >= max(e.model.deleted[r.tp], e.starts[r.tp]) {
			e.fail("%s has deleted the restore point with the last copy of offset %d of %s", step, r.offset, r.tp)
		}
	}
	for _, tp := range exposed {
		for _, r := range e.model.logs[tp] {
			p.records[r.time] = place{tp, r.offset}
		}
	}
	maps.DeleteFunc(p.records, func(time int64, _ place) bool { return !saved[time] })
}
