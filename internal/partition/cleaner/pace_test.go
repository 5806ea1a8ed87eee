package cleaner

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bandwidth"
)

// growingLog is flushed all the time, and grows by so many bytes in a second.
type growingLog struct {
	Log
	created time.Time
	rate    float64
}

func (l *growingLog) Flushes() int64 { return int64(time.Since(l.created)) }

func (l *growingLog) AppendedBytes() int64 { return int64(time.Since(l.created).Seconds() * l.rate) }

// TestPace_KeepsItsLead has a cleaner that could read 1,000 MB in a second, beside ten growing logs.
func TestPace_KeepsItsLead(t *testing.T) {
	for _, c := range []struct {
		name           string
		limit          int64
		written, reads float64 // MB in a second
	}{
		{"slow writers get all pauses", 0, 50, 250},
		{"faster ones get some", 0, 100, 400},
		{"the fastest get none", 0, 400, 1000},
		{"a limit holds", 100e6, 400, 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var targets []Target
			for range 10 {
				targets = append(targets, Target{Log: &growingLog{created: began, rate: c.written * 1e6 / 10}})
			}
			p := pace{ctx: t.Context(), limit: c.limit, bandwidth: bandwidth.New(max(c.limit, 1), time.Now), lead: newLead(targets)}
			p.begin(targets[0].Log)
			for range 20_000 {
				time.Sleep(100 * time.Microsecond)
				if err := p.read(100_000); err != nil {
					t.Fatal(err)
				}
			}
			if reads := float64(p.done) / 1e6 / time.Since(began).Seconds(); reads < 0.9*c.reads || reads > 1.1*c.reads {
				t.Errorf("%s: the cleaner reads %.0f MB in a second, want %.0f", c.name, reads, c.reads)
			}
		})
	}
}
