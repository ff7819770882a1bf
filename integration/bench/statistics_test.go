package main

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

func TestConfidence(t *testing.T) {
	// The logarithms are 1, 2 and 3: their mean is 2, and its standard error 1 / sqrt(3).
	got, ok := confidence([]float64{math.Exp(1), math.Exp(2), math.Exp(3)})
	margin := 4.303 / math.Sqrt(3)
	if !ok || math.Abs(math.Log(got.mean)-2)+math.Abs(math.Log(got.low)-2+margin)+math.Abs(math.Log(got.high)-2-margin) > 1e-9 {
		t.Errorf("got %+v, %v", got, ok)
	}
	for _, ratios := range [][]float64{nil, {1}, {1, 0}, {1, -1}, {1, math.Inf(1)}, {1, math.NaN()}} {
		if got, ok := confidence(ratios); ok {
			t.Errorf("%v has the interval %+v", ratios, got)
		}
	}
	for degrees, want := range map[int]float64{11: 2.201, 20: 2.086, 120: 1.980} {
		if got := tQuantile(degrees); math.Abs(got-want) > 0.001 {
			t.Errorf("t quantile for %d degrees of freedom: got %.4f, want %v", degrees, got, want)
		}
	}
}

// noisy returns values that scatter by about a tenth.
func noisy(random *rand.Rand, rounds int, value float64) (values []float64) {
	for range rounds {
		values = append(values, value*math.Exp(0.1*random.NormFloat64()))
	}
	return values
}

// The bounds are more than six standard deviations from the expected counts, so any seed passes.
func TestIntervalsAndVerdictsOfNoisyRounds(t *testing.T) {
	const trials = 10_000
	random := seedtest.Rand(t)
	for _, rounds := range []int{2, 6, 12, 30} {
		var covered, falseAlarms, found int
		for range trials {
			r := row{unit: "MiB/s", rights: noisy(random, rounds, 100)}
			r.control = ratios(noisy(random, rounds, 100), r.rights)
			same, _ := confidence(ratios(noisy(random, rounds, 100), r.rights))
			half, _ := confidence(ratios(noisy(random, rounds, 50), r.rights))
			if half.low <= 0.5 && 0.5 <= half.high {
				covered++
			}
			if r.verdict(same) != noDifference {
				falseAlarms++
			}
			if r.verdict(half) == worse {
				found++
			}
		}
		if covered < 9350 || covered > 9650 || falseAlarms > 300 || (rounds > 2 && found < 9900) {
			t.Errorf("%d rounds, %d trials: %d intervals have the true ratio, %d false alarms, %d halved rates found", rounds, trials, covered, falseAlarms, found)
		}
	}
}

func TestVerdict(t *testing.T) {
	for _, tc := range []struct {
		name, unit string
		ratio      interval
		control    []float64
		want       string
	}{
		{"interval includes 1", "MiB/s", interval{0.8, 0.6, 1.01}, []float64{1, 1}, noDifference},
		{"within the control's spread", "MiB/s", interval{0.92, 0.91, 0.93}, []float64{1.1, 1.1}, noDifference},
		{"within the spread of a low control", "ms", interval{1.1, 1.09, 1.11}, []float64{0.9, 0.9}, noDifference},
		{"within the control's interval", "ms", interval{1.1, 1.09, 1.11}, []float64{0.99, 1.01}, noDifference},
		{"lower rate", "MiB/s", interval{0.9, 0.89, 0.91}, []float64{1.1, 1.1}, worse},
		{"higher rate", "MiB/s", interval{1.2, 1.1, 1.3}, []float64{1.1, 1.1}, better},
		{"longer time", "ms", interval{1.2, 1.1, 1.3}, []float64{1.1, 1.1}, worse},
		{"shorter time without a control", "ms", interval{0.98, 0.97, 0.99}, nil, better},
	} {
		if got := (row{unit: tc.unit, control: tc.control}).verdict(tc.ratio); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
