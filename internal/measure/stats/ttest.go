package stats

import "math"

// TTest returns the p value of Student's two-sided t-test with a pooled variance: the probability
// that the means of samples from one normal distribution are at least as far apart as those of a and
// b. Unlike RankTest, it can give a small value for three samples each, because it also uses how far
// apart they are. It returns 1 if there are too few samples to estimate the variance.
func TTest(a, b []float64) float64 {
	freedom := len(a) + len(b) - 2
	if len(a) == 0 || len(b) == 0 || freedom < 1 {
		return 1
	}
	meanA, squaresA := meanAndSquares(a)
	meanB, squaresB := meanAndSquares(b)
	if meanA == meanB {
		return 1
	}
	variance := (squaresA + squaresB) / float64(freedom)
	standardError := math.Sqrt(variance * (1/float64(len(a)) + 1/float64(len(b))))
	return tailsOfT(math.Abs(meanA-meanB)/standardError, freedom)
}

// meanAndSquares returns the mean of the samples, and the sum of their squared distances from it.
func meanAndSquares(samples []float64) (mean, squares float64) {
	for _, v := range samples {
		mean += v
	}
	mean /= float64(len(samples))
	for _, v := range samples {
		squares += (v - mean) * (v - mean)
	}
	return mean, squares
}

// tailsOfT returns the probability that Student's distribution gives a value beyond ±t. For whole
// degrees of freedom, it is a finite sum (Abramowitz and Stegun, 26.7.3 and 26.7.4).
func tailsOfT(t float64, freedom int) float64 {
	angle := math.Atan(t / math.Sqrt(float64(freedom)))
	sin, cos := math.Sincos(angle)
	odd := freedom % 2
	sum, term := 0.0, math.Pow(cos, float64(odd))
	for power := odd; power <= freedom-2; power += 2 {
		sum += term
		term *= cos * cos * float64(power+1) / float64(power+2)
	}
	within := sin * sum
	if odd == 1 {
		within = 2 / math.Pi * (angle + within)
	}
	return max(0, 1-within)
}
