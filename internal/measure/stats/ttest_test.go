package stats

import (
	"math"
	"testing"
)

// TestTailsOfT uses the critical values that textbooks list.
func TestTailsOfT(t *testing.T) {
	for _, c := range []struct {
		freedom int
		t, want float64
	}{
		{1, 12.706, 0.05}, {2, 4.303, 0.05}, {3, 3.182, 0.05}, {4, 2.776, 0.05}, {4, 4.604, 0.01},
		{5, 4.032, 0.01}, {8, 2.306, 0.05}, {9, 4.781, 0.001}, {120, 1.980, 0.05}, {4, 0, 1},
	} {
		if got := tailsOfT(c.t, c.freedom); math.Abs(got/c.want-1) > 0.002 {
			t.Errorf("t = %v with %d degrees of freedom: p = %v, want %v", c.t, c.freedom, got, c.want)
		}
	}
}

func TestTTest(t *testing.T) {
	// These are Student's data on sleep, for which t is 1.8608 with 18 degrees of freedom.
	first := []float64{0.7, -1.6, -0.2, -1.2, -0.1, 3.4, 3.7, 0.8, 0, 2}
	second := []float64{1.9, 0.8, 1.1, 0.1, -0.1, 4.4, 5.5, 1.6, 4.6, 3.4}
	for _, c := range []struct {
		name string
		a, b []float64
		want float64
	}{
		{"sleep", first, second, 0.07919},
		{"constant and equal", []float64{2, 2, 2}, []float64{2, 2, 2}, 1},
		{"constant and different", []float64{2, 2, 2}, []float64{3, 3, 3}, 0},
		{"one sample each", []float64{1}, []float64{9}, 1},
		{"nothing", nil, first, 1},
	} {
		if got := TTest(c.a, c.b); !(math.Abs(got-c.want) < 1e-5) {
			t.Errorf("%s: p = %v, want %v", c.name, got, c.want)
		}
	}
}
