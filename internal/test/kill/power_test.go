package kill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// This file has what lives and children do differently when the power is cut together with each kill.

// powerSupply is the power of the disk that has the directory of a life.
type powerSupply interface {
	Cut() error     // the disk loses what it has not flushed
	Restore() error // the file system is mounted again; no file in it may be open
}

// power is the part of a life that concerns power losses. Without a supply the life has only kills.
type power struct {
	supply      powerSupply
	writtenOnce int64           // bytes of portions, by the output of the children
	interrupted map[string]bool // the copies of interrupted appends that were seen
}

// drawMoments returns the moments of a life. Options.Direct comes last, because it leaves torn tails.
func (p *power) drawMoments(random *rand.Rand) []moment {
	if p.supply == nil {
		return drawMoments(random)
	}
	all := []moment{whileAppending, whileAppending, whileOpening, whileClosing, afterTurns, afterPortions, afterPortions, afterPortions, afterPortions}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return append(all, whileDirect)
}

// options returns random options with which the moment can come.
func (p *power) options(m moment, random *rand.Rand) childOptions {
	o := m.options(random)
	if p.supply != nil {
		o.Bulk, o.Direct = true, m == whileDirect
	}
	return o
}

// end kills a child. With a supply, it cuts the power while the child's last system calls still run.
func (p *power) end(v *victim) error {
	if p.supply == nil {
		return v.kill(func() error { return nil })
	}
	if err := v.kill(p.supply.Cut); err != nil {
		return err
	}
	var once int64
	for _, line := range v.said {
		if strings.HasPrefix(line, saysOnce) {
			if _, err := fmt.Sscanf(line, saysOnce+" %d", &once); err != nil {
				return fmt.Errorf("output of the child %q: %w", line, err)
			}
		}
	}
	p.writtenOnce += once
	return p.supply.Restore()
}

// checkCuts checks that no recovery has taken the result of a power loss for a loss of records.
func (p *power) checkCuts(data string) error {
	if p.supply == nil {
		return nil
	}
	paths, err := filepath.Glob(filepath.Join(data, "*", "*.cut"))
	for _, path := range paths {
		if _, temporary := segment.ParseUnackedCut(filepath.Base(path)); !temporary {
			return fmt.Errorf("recovery has saved %s, which is never erased", path)
		}
		p.interrupted[path] = true
	}
	return err
}

// useFsyncOnly gives all topics of the process fsync durability, and returns a function that undoes that.
// The others may lose records in a power loss, which a store would also notice only by a new boot id.
func useFsyncOnly() (undo func()) {
	before := append([]topicPlan(nil), topicPlans...)
	for i := range topicPlans {
		topicPlans[i].level = oncelog.DurabilityFsync
	}
	return func() { copy(topicPlans, before) }
}

// The bulk data of a child: bursts of batches for each partition of a topic of their own, or of the
// workload's topics.
const (
	bulkBatchBytes   = 64 << 10
	bulkBurst        = 16
	bulkSegmentBytes = 4 << 20
)

// addBulk adds writers whose bursts make large portions.
func (s *workload) addBulk() {
	s.segmentBytes = bulkSegmentBytes
	for at, p := range places {
		if p.Index == 0 {
			s.writers = append(s.writers, writer{id: len(s.writers), route: []int{at}, records: 2, burst: bulkBurst, bulk: true})
		}
	}
}

// appendBulk appends bursts that make large portions to a topic of its own. It returns only on error.
func appendBulk(ctx context.Context, store *oncelog.Store) error {
	tp := oncelog.TopicPartition{Topic: "bulk"}
	err := store.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{
		Cleanup: oncelog.CleanupDelete, SegmentBytes: bulkSegmentBytes, RetentionBytes: bulkSegmentBytes,
	})
	if err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(firstTimestamp, nil, []byte(strings.Repeat("b", bulkBatchBytes)))
	b, err := builder.Finish()
	for n := 1; err == nil; n++ {
		_, err = store.Append(ctx, tp, b, oncelog.AppendOptions{NoWait: n%bulkBurst != 0})
	}
	return err
}

// reportPortions prints repeatedly how many bytes were written once. With goal it prints once that there
// are some. It ends with the process.
func reportPortions(store *oncelog.Store, goal bool) {
	for {
		time.Sleep(10 * time.Millisecond)
		once := store.Metrics().WrittenOnceBytes
		fmt.Println(saysOnce, once)
		if goal && once > 0 {
			goal = false
			fmt.Println(saysReached)
		}
	}
}
