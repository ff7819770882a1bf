package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// side is one of the things that a row compares. Its function does the work once and returns how
// fast it was.
type side struct {
	name string
	goal string // the target ratio if this is a row's left side; empty if there is none
	run  func(ctx context.Context) (float64, error)
}

// row is one line of the table: a description, a unit, and the results of the rounds. A row with
// two sides reports the median of the rounds' ratios. A row without a right side reports the median
// of its values.
type row struct {
	what, unit  string
	goal        string // the target result; empty if there is none
	left, right string // the ratio is left / right
	lefts       []float64
	rights      []float64
}

// compare makes a row of two sides, whose rounds alternate.
func compare(ctx context.Context, rounds int, what, unit, goal string, left, right side) (row, error) {
	left.goal = goal
	rows, err := compareAll(ctx, rounds, what, unit, left, right)
	if err != nil {
		return row{}, err
	}
	return rows[0], nil
}

// compareAll makes a row of each side but the last, against the last. All sides run in each round.
func compareAll(ctx context.Context, rounds int, what, unit string, sides ...side) ([]row, error) {
	values, err := measure(ctx, rounds, what, sides)
	if err != nil {
		return nil, err
	}
	return against(what, unit, sides, values), nil
}

// compareFirst makes a row of the first side against each of the others. All sides run in each round.
func compareFirst(ctx context.Context, rounds int, what, unit string, sides ...side) (rows []row, err error) {
	values, err := measure(ctx, rounds, what, sides)
	if err != nil {
		return nil, err
	}
	for i := 1; i < len(sides); i++ {
		rows = append(rows, against(what, unit, []side{sides[0], sides[i]}, [][]float64{values[0], values[i]})...)
	}
	return rows, nil
}

// measure has all sides run in each round, and returns what each of them has measured.
func measure(ctx context.Context, rounds int, what string, sides []side) ([][]float64, error) {
	values := make([][]float64, len(sides))
	var runs []func(counted bool) error
	for i, s := range sides {
		runs = append(runs, func(counted bool) error {
			v, err := s.run(ctx)
			if counted {
				values[i] = append(values[i], v)
			}
			return err
		})
	}
	if err := alternate(rounds, runs...); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return values, nil
}

// against makes the rows of compareAll from what the sides have measured.
func against(what, unit string, sides []side, values [][]float64) (rows []row) {
	last := len(sides) - 1
	for i, s := range sides[:last] {
		rows = append(rows, row{
			what: what, unit: unit, goal: s.goal, left: s.name, right: sides[last].name, lefts: values[i], rights: values[last],
		})
	}
	return rows
}

// alternate runs each side once per round, and cycles through all orders, so that drift and the
// effects of the previous side affect all sides equally. An initial warm-up round is not counted.
func alternate(rounds int, runs ...func(counted bool) error) error {
	all := orders(len(runs))
	for round := -1; round < rounds; round++ {
		for _, i := range all[(round+len(all))%len(all)] {
			if err := runs[i](round >= 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// orders returns all permutations of n elements.
func orders(n int) [][]int {
	if n == 0 {
		return [][]int{nil}
	}
	var all [][]int
	for first := range n {
		for _, rest := range orders(n - 1) {
			order := []int{first}
			for _, i := range rest {
				if i >= first {
					i++
				}
				order = append(order, i)
			}
			all = append(all, order)
		}
	}
	return all
}

// until polls done at the given interval until it returns true.
func until(ctx context.Context, every time.Duration, done func() (bool, error)) error {
	for tick := time.Tick(every); ; {
		if is, err := done(); err != nil || is {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// median returns the middle value, or the lower of the two middle values.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[(len(sorted)-1)/2]
}

// ratio returns the median of the rounds' ratios, because a disturbance slows both sides of a
// round.
func (r row) ratio() float64 {
	var ratios []float64
	for i, left := range r.lefts {
		ratios = append(ratios, left/r.rights[i])
	}
	return median(ratios)
}
