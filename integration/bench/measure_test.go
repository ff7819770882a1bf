package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// scripted returns a side that returns the values in turn, and writes its name to order.
func scripted(order *strings.Builder, name string, values ...float64) side {
	return side{name: name, run: func(context.Context) (float64, error) {
		order.WriteString(name)
		v := values[0]
		values = values[1:]
		return v, nil
	}}
}

// The sides alternate, the warm-up round is not counted, and the baseline is also the control.
func TestCompare(t *testing.T) {
	var order strings.Builder
	r, err := compare(t.Context(), 2, "x", "MiB/s", "0.9", scripted(&order, "a", 99, 1, 5), scripted(&order, "b", 99, 99, 2, 4, 3, 6))
	if err != nil || !slices.Equal(r.lefts, []float64{1, 5}) || !slices.Equal(r.rights, []float64{2, 6}) || !slices.Equal(r.control, []float64{2, 0.5}) {
		t.Errorf("row %+v, %v", r, err)
	}
	if order.String() != "bab"+"abb"+"bba" {
		t.Errorf("order %s", order.String())
	}
	failing := side{run: func(context.Context) (float64, error) { return 0, errors.New("broken") }}
	if _, err := compare(t.Context(), 1, "x", "", "", failing, failing); err == nil {
		t.Error("a side that fails was measured")
	}
}

func TestCompareSeveralSides(t *testing.T) {
	constant := func(name string, v float64) side {
		return side{name: name, run: func(context.Context) (float64, error) { return v, nil }}
	}
	sides := []side{constant("a", 1), constant("b", 2), constant("c", 8)}
	check := func(rows []row, err error, want ...string) {
		t.Helper()
		var got []string
		for _, r := range rows {
			got = append(got, strings.Join(r.cells()[1:], "|"))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	rows, err := compareAll(t.Context(), 2, "x", "s", sides[1:]...)
	check(rows, err, "b: 2.00 s|c: 8.00 s|0.25 (0.25–0.25), better|±0%")
	rows, err = compareFirst(t.Context(), 2, "x", "MiB/s", sides[2], sides[0], sides[1])
	check(rows, err, "c: 8.00 MiB/s|a: 1.00 MiB/s|8.00 (8.00–8.00), better|±0%", "c: 8.00 MiB/s|b: 2.00 MiB/s|4.00 (4.00–4.00), better|±0%")
	figures := func(values ...float64) func(context.Context) ([]float64, error) {
		return func(context.Context) ([]float64, error) { return values, nil }
	}
	template := row{unit: "s", left: "a", right: "b"}
	rows, err = compareFigures(t.Context(), 2, []row{template, template}, figures(1, 6), figures(2, 3))
	check(rows, err, "a: 1.00 s|b: 2.00 s|0.50 (0.50–0.50), better|±0%", "a: 6.00 s|b: 3.00 s|2.00 (2.00–2.00), worse|±0%")
}

func TestOrdersAreBalanced(t *testing.T) {
	for n := 1; n <= 7; n++ {
		all := orders(n)
		positions := map[[2]int]int{}
		neighbors := map[[2]int]int{}
		for _, order := range all {
			for i, element := range order {
				positions[[2]int{i, element}]++
				if i > 0 {
					neighbors[[2]int{order[i-1], element}]++
				}
			}
		}
		if len(positions) != n*n || len(neighbors) != n*(n-1) {
			t.Errorf("%d sides: %v lacks a position or a pair of neighbors", n, all)
		}
		for _, counts := range []map[[2]int]int{positions, neighbors} {
			for pair, count := range counts {
				if count != len(all)/n {
					t.Errorf("%d sides: %v occurs %d times in %v", n, pair, count, all)
				}
			}
		}
	}
}

func TestTable(t *testing.T) {
	lefts := []float64{100, 400}
	var out strings.Builder
	err := table(&out, []row{
		{what: "x", unit: "MiB/s", goal: "0.9", left: "a", right: "b", lefts: lefts, rights: []float64{200, 800}, control: []float64{1.1, 1.1}},
		{what: "x", unit: "MiB/s", left: "a", right: "c", lefts: lefts, rights: []float64{50, 200}},
		{what: "x", unit: "MiB/s", left: "d", right: "c", lefts: lefts, rights: lefts, invalid: "too late"},
		{what: "once", unit: "s", left: "a", right: "b", lefts: []float64{1}, rights: []float64{4}},
		{what: "zero", unit: "GETs", left: "a", right: "b", lefts: []float64{0, 0}, rights: []float64{1, 1}},
		{what: "y", unit: "s", goal: "at most 5 s", lefts: []float64{3, 0.05, 17}},
	})
	const want = `| Measurement | Result | Baseline | Ratio (95% CI) | Control |
|---|---|---|---|---|
| x | a: 200 MiB/s | b: 400 MiB/s | 0.50 (0.50–0.50), worse; target 0.9 | ±10% |
|  |  | c: 100 MiB/s | 2.00 (2.00–2.00), better | none |
|  | d | c | FAILED: too late |  |
| once | a: 1.00 s | b: 4.00 s | 0.25, no interval | none |
| zero | a: 0.000 GETs | b: 1.00 GETs | 0.00, no interval | none |
| y | 3.00 s (0.050–17.0); target at most 5 s |  |  |  |
`
	if err != nil || out.String() != want {
		t.Errorf("got %v\n%s\nwant\n%s", err, out.String(), want)
	}
}
