package bench

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/measure/mainfigure"
)

// repeatedRoundsMax is the number of rounds after which a main figure counts as one that never becomes steady.
const repeatedRoundsMax = 12

// mainGoal returns the goal of the trial that is a main figure, or nil.
func (t *trial) mainGoal() *goal {
	i := slices.IndexFunc(t.goals, func(g goal) bool { return mainfigure.Is(g.id) })
	if i < 0 {
		return nil
	}
	return &t.goals[i]
}

// estimateRepeated returns what the trial needs if its main figure never becomes steady.
func (t *trial) estimateRepeated() Estimate {
	longest := *t
	if t.repeated != nil {
		longest.config.Rounds = max(t.config.Rounds, repeatedRoundsMax)
	}
	return longest.estimate()
}

// repeatUntilSteady adds rounds to the series while their main figure varies, and there is time for a round that takes
// as long as the given one. All these rounds count, whatever their result.
func (c *Config) repeatUntilSteady(ctx context.Context, all []series, roundTime time.Duration) error {
	if c.pace.repeated == nil {
		return nil
	}
	for n := len(all[0].samples) + 1; n <= repeatedRoundsMax; n++ {
		hasTime := time.Now().Add(roundTime).Before(c.pace.repeatUntil)
		if !hasTime || isSteady(c.pace.repeated.values(all)) {
			break
		}
		r, err := c.round(ctx, all, n)
		if err != nil {
			return err
		}
		r.addTo(all)
	}
	return nil
}
