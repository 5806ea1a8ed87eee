package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// runOf returns a report with the three steady rounds of each workload, in the unit that Run would choose.
// The rounds have so many operations per second for each writer.
func runOf(t *testing.T, rate int64, configs ...Config) *Report {
	t.Helper()
	r := &Report{}
	for _, c := range configs {
		c.Workload = Append
		c, err := c.Normalize()
		if err != nil {
			t.Fatal(err)
		}
		side := c.appendSides("")[0]
		one := series{namedSide: side}
		for i := range int64(3) {
			s := sample{ops: rate*int64(c.Writers) + i, elapsed: 1e9, latency: newHistogram()}
			s.bytes = s.ops * c.batchBytes()
			record(s.latency, 1e6)
			if !c.Timed {
				s.latency = nil
			}
			one.samples = append(one.samples, s)
		}
		r.add(&c, []series{one}, false)
	}
	return r
}

func TestCompare_NamesOptions(t *testing.T) {
	for _, c := range []struct {
		a, b    Config
		options string
		metric  Metric
		want    Verdict
	}{
		{Config{}, Config{Call: CallDraft}, "[call: default in A, draft in B]", MetricP50, Same},
		{Config{}, Config{Direct: true}, "[direct: off in A, on in B]", MetricP50, Same},
		{Config{}, Config{Codec: "zstd"}, "[compression: none in A, zstd in B]", MetricP50, Same},
		{Config{}, Config{Codec: "none"}, "[]", MetricP50, Same},
		{Config{}, Config{SegmentBytes: 1 << 20}, "[segment: 64MiB in A, 1MiB in B]", MetricP50, Same},
		{Config{}, Config{Length: 2e9}, "[length: 1s in A, 2s in B]", MetricP50, Same},
		{Config{Level: "os"}, Config{Level: "os", Timed: true}, "[timed: off in A, on in B]", MetricRecords, Same},
		// These options change the unit of the main figure, or what an operation is.
		{Config{}, Config{Level: "os"}, "[durability: fsync in A, os in B]", MetricRecords, Same},
		{Config{}, Config{Writers: 16}, "[writers: 1 in A, 16 in B]", MetricRecords, Better},
		{Config{Writers: 2, RecordsPerBatch: 8}, Config{Writers: 2}, "[batch: 8 in A, 1 in B]", MetricRecords, Worse},
	} {
		got, err := Compare(runOf(t, 1000, c.a), runOf(t, 1000, c.b))
		if err != nil {
			t.Errorf("%s: %v", c.options, err)
			continue
		}
		d := got.Differences[0]
		if fmt.Sprint(got.Options) != c.options || !slices.Equal(d.Options, got.Options) || d.Metric != c.metric || d.Verdict != c.want {
			t.Errorf("options %v and %+v, want %s, %s and %s", got.Options, d, c.options, c.metric, c.want)
		}
	}
}

// TestCompare_Series checks that only equal points of two series are compared, although another option differs.
func TestCompare_Series(t *testing.T) {
	a := runOf(t, 1000, Config{Writers: 4}, Config{Writers: 16}, Config{Writers: 32})
	b := runOf(t, 1000, Config{Writers: 64, Direct: true}, Config{Writers: 16, Direct: true}, Config{Writers: 4, Direct: true})
	c, err := Compare(a, b)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range c.Differences {
		if d.Verdict != Same {
			t.Errorf("other points were compared: %+v", d)
		}
	}
	unpaired := len(c.OnlyA) == 1 && strings.Contains(c.OnlyA[0], "writers=32") && len(c.OnlyB) == 1 && strings.Contains(c.OnlyB[0], "writers=64")
	if len(c.Differences) != 4 || !unpaired || fmt.Sprint(c.Options) != "[direct: off in A, on in B]" {
		t.Errorf("%+v", c)
	}
}

func TestCompare_Brokers(t *testing.T) {
	a, b := reportOf(1, 2, 3), reportOf(1, 2, 3)
	b.Broker, b.Results[0].Config.Bytes = &Broker{Address: "b:9092", Replicas: 3}, 1<<20
	if c, err := Compare(a, b); err != nil || len(c.Options)+len(c.Notes) > 0 {
		t.Errorf("what an earlier release did not record counts as a change: %+v, %v", c, err)
	}
	a.Broker = &Broker{Address: "a:9092", Replicas: 1}
	c, err := Compare(a, b)
	if err != nil || fmt.Sprint(c.Options, c.Notes) != "[replicas: 1 in A, 3 in B] [broker: a:9092 and b:9092]" {
		t.Errorf("%+v, %v", c, err)
	}
}
