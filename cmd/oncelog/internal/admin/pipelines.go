package admin

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// stoppedPipeline is the group of a pipeline that does not run, with one of the inputs in which it is behind.
type stoppedPipeline struct{ Group, Topic string }

// notePipeline adds a group to the survey if it is that of a stopped pipeline which needs an operator.
func (s *surveyor) notePipeline(group string, lags []partitionLag) {
	if owner.Inside(s.store).PipelineInputs(group) != nil {
		return
	}
	if i := slices.IndexFunc(lags, isOvertaken); i >= 0 {
		s.Overtaken = append(s.Overtaken, stoppedPipeline{group, lags[i].Partition.Topic})
	}
	if s.Follows() { // Only the leader knows whether the pipeline runs.
		return
	}
	if i := slices.IndexFunc(lags, s.holdsTombstones); i >= 0 {
		s.HoldingTombstones = append(s.HoldingTombstones, stoppedPipeline{group, lags[i].Partition.Topic})
	}
}

func isOvertaken(l partitionLag) bool { return l.OfPipeline && l.Readable && l.Offset < l.At.LogStart }

func (s *surveyor) holdsTombstones(l partitionLag) bool {
	if !l.OfPipeline || l.Lag == 0 {
		return false
	}
	config, _ := s.store.TopicConfig(l.Partition.Topic)
	return config.Cleanup&oncelog.CleanupCompact != 0
}

// pipelinesShown limits the findings of each kind about pipelines.
const pipelinesShown = 5

// addPipelines adds a finding for each of some pipelines. what is a format for the group and the topic.
func (l *findingList) addPipelines(all []stoppedPipeline, what, advice string) {
	shown := all[:min(len(all), pipelinesShown)]
	for i, p := range shown {
		f := finding{levelWarning, fmt.Sprintf(what, nameText(p.Group), p.Topic), advice, "groups"}
		if more := len(all) - len(shown); more > 0 && i == len(shown)-1 {
			f.Advice += " The same applies to " + counted(more, "other pipeline", "other pipelines") + "."
		}
		l.add(true, f)
	}
}
