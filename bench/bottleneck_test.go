package bench

import "testing"

func TestFindBottleneck(t *testing.T) {
	drive := []float64{5000}
	for _, c := range []struct {
		name   string
		rounds []usage
		drive  []float64
		others float64
		want   string
	}{
		{"drive", []usage{{4600, 0.3, 0.2}}, drive, 0,
			"drive 92%, flusher 30%, processors 20%; the bottleneck is the drive"},
		{"flusher", []usage{{2000, 0.95, 0.1}}, drive, 0,
			"drive 40%, flusher 95%, processors 10%; the bottleneck is the flusher"},
		{"processors", []usage{{500, 0.2, 0.99}}, drive, 0,
			"drive 10%, flusher 20%, processors 99%; the bottleneck is the processors"},
		{"the busier of two", []usage{{4750, 0.85, 0.82}}, drive, 0,
			"drive 95%, flusher 85%, processors 82%; the bottleneck is the drive"},
		{"a drive that slows down", []usage{{4500, 0.1, 0.1}, {900, 0.1, 0.1}, {850, 0.1, 0.1}}, []float64{5000, 1000, 1000}, 0,
			"drive 90%, flusher 10%, processors 10%; the bottleneck is the drive"},
		{"one odd round", []usage{{500, 0.99, 0.9}, {500, 0.2, 0.9}, {500, 0.2, 0.9}}, []float64{5000, 5000, 5000}, 0,
			"drive 10%, flusher 20%, processors 90%; the bottleneck is the processors"},
		{"nothing saturated", []usage{{3900, 0.5, 0.79}}, drive, 0,
			"drive 78%, flusher 50%, processors 79%; the bottleneck is unknown: none of the three is saturated"},
		{"no reference", []usage{{4600, 0.3, 0.2}}, nil, 0,
			"drive unknown, flusher 30%, processors 20%; the bottleneck is unknown: not all three could be measured"},
		{"no counters", []usage{{0, 0, 0.2}}, drive, 0,
			"drive unknown, flusher unknown, processors 20%; the bottleneck is unknown: not all three could be measured"},
		{"saturated without a reference", []usage{{4600, 0.9, 0.2}}, nil, 0,
			"drive unknown, flusher 90%, processors 20%; the bottleneck is the flusher"},
		{"a busy machine", []usage{{500, 0.2, 0.99}}, drive, 0.5,
			"drive 10%, flusher 20%, processors 99%; the bottleneck is unknown: other programs used the processors"},
	} {
		b := findBottleneck(32, c.rounds, c.drive, c.others)
		if got := b.Shares() + "; " + b.String(); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
