package bench

import (
	"fmt"
	"runtime"
	"time"
)

// bulkGroup is the id of the group that compares durable throughput with the drive's own rate.
const bulkGroup = "bulk"

// bulkTrials returns the trial of the group "bulk". Its writers keep 16 MiB in flight, which is twice as much as the
// reference does. Both have rounds of the same length, because a drive may be faster in a short burst.
func bulkTrials(s *scale) []trial {
	c := Config{Workload: Append, Level: "fsync", Producer: Plain, RecordBytes: 1 << 10, RecordsPerBatch: 256,
		Writers: 64, Partitions: 4, SegmentBytes: max(s.segment, coreSegmentBytes), Bytes: s.bulkBytes}
	cores := runtime.GOMAXPROCS(0)
	goals := []goal{driveGoal(bulkGroup+"/256KiB", "256 KiB batches, 64 writers, 4 partitions", cores)}
	sides := func(c *Config, dir string) ([]namedSide, []goal) {
		params := fmt.Sprintf("%s/size=%s/batch=%d/writers=%d/partitions=%d", bulkGroup, SizeText(int64(c.RecordBytes)), c.RecordsPerBatch, c.Writers, c.Partitions)
		return driveSides(c, dir, params, cores, c.Length), goals
	}
	needs := func(c *Config) Estimate {
		return Estimate{Disk: coreNeeds(c).Disk, Time: c.Warmup + 2*time.Duration(c.Rounds)*c.Length}
	}
	return []trial{{config: c, goals: goals, sides: sides, needs: needs}}
}
