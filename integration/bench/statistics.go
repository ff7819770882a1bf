package main

import (
	"math"
	"slices"
	"strings"
)

// The verdicts on the left side of a row.
const (
	better       = "better"
	worse        = "worse"
	noDifference = "no difference"
)

// interval is the geometric mean of the rounds' ratios, with its 95% confidence interval.
type interval struct{ mean, low, high float64 }

// confidence returns Student's t interval of the logarithms of the ratios. ok is false if there are
// fewer than two ratios, or if one has no logarithm.
func confidence(ratios []float64) (_ interval, ok bool) {
	if len(ratios) < 2 || !positive(ratios) {
		return interval{}, false
	}
	n := float64(len(ratios))
	mean := geometricMean(ratios)
	squares := 0.0
	for _, r := range ratios {
		deviation := math.Log(r / mean)
		squares += deviation * deviation
	}
	margin := math.Exp(tQuantile(len(ratios)-1) * math.Sqrt(squares/(n-1)/n))
	return interval{mean: mean, low: mean / margin, high: mean * margin}, true
}

// tQuantile returns the 97.5% quantile of Student's t distribution.
func tQuantile(degreesOfFreedom int) float64 {
	exact := []float64{12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228}
	if degreesOfFreedom <= len(exact) {
		return exact[degreesOfFreedom-1]
	}
	n := float64(degreesOfFreedom)
	return 1.96 + 2.372/n + 2.822/(n*n) + 2.556/(n*n*n) // the Cornish-Fisher expansion
}

// spread returns the largest factor by which the interval differs from 1, in either direction.
func (i interval) spread() float64 { return max(i.high, 1/i.low) }

// verdict judges the ratio of a row. A difference counts only if its interval excludes 1, and if it
// is larger than the spread of the control.
func (r row) verdict(ratio interval) string {
	if ratio.low <= 1 && 1 <= ratio.high {
		return noDifference
	}
	control, ok := confidence(r.control)
	if ok && max(ratio.mean, 1/ratio.mean) <= control.spread() {
		return noDifference
	}
	// Rates are better when they are higher. All other units are times, sizes or request counts.
	if isRate := strings.HasSuffix(r.unit, "/s"); isRate == (ratio.mean > 1) {
		return better
	}
	return worse
}

// ratios divides the values of each round. It returns nil unless the values are paired.
func ratios(lefts, rights []float64) (all []float64) {
	if len(lefts) != len(rights) {
		return nil
	}
	for i, left := range lefts {
		all = append(all, left/rights[i])
	}
	return all
}

// positive reports whether all values are finite and above zero.
func positive(values []float64) bool {
	return !slices.ContainsFunc(values, func(v float64) bool { return v <= 0 || math.IsNaN(v) || math.IsInf(v, 0) })
}

func geometricMean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += math.Log(v)
	}
	return math.Exp(sum / float64(len(values)))
}

// median returns the middle value, or the lower of the two middle values.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[(len(sorted)-1)/2]
}
