package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"
)

// side is one of the things that a row compares. Its function does the work once and returns the
// measurement. Before it returns, it waits for any work of its own that would disturb the next
// side.
type side struct {
	name string
	goal string // the target ratio if this is a row's left side; empty if there is none
	run  func(ctx context.Context) (float64, error)
}

// row is one line of the table: a description, a unit, and the results of the rounds. A row without
// a right side compares nothing.
type row struct {
	what, unit  string
	goal        string // the target result; empty if there is none
	left, right string // the ratio is left / right
	lefts       []float64
	rights      []float64
	// control has each round's ratio of one side against itself. The table says so if it is empty.
	control []float64
	// invalid says why the figures do not measure what the row claims. It fails the run.
	invalid string
}

// compare makes a row of two sides. The right side is the control, so it runs twice in each round.
func compare(ctx context.Context, rounds int, what, unit, goal string, left, right side) (row, error) {
	left.goal = goal
	rows, err := compareAll(ctx, rounds, what, unit, left, right)
	if err != nil {
		return row{}, err
	}
	return rows[0], nil
}

// compareAll makes a row of each side but the last, against the last. The last side is the control,
// so it runs twice in each round.
func compareAll(ctx context.Context, rounds int, what, unit string, sides ...side) ([]row, error) {
	c, err := measureWithControl(ctx, rounds, what, unit, len(sides)-1, sides)
	if err != nil {
		return nil, err
	}
	return c.againstLast(), nil
}

// compareFirst makes a row of the first side against each of the others. The first side is the
// control, so it runs twice in each round.
func compareFirst(ctx context.Context, rounds int, what, unit string, sides ...side) (rows []row, err error) {
	c, err := measureWithControl(ctx, rounds, what, unit, 0, sides)
	if err != nil {
		return nil, err
	}
	for i := 1; i < len(sides); i++ {
		rows = append(rows, c.row(0, i))
	}
	return rows, nil
}

// compareFigures is compare for sides that return several figures from one run. It completes rows,
// which describe those figures in their order.
func compareFigures(ctx context.Context, rounds int, rows []row, left, right func(context.Context) ([]float64, error)) ([]row, error) {
	results, err := collect(ctx, rounds, left, right, right)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		r := &rows[i]
		for round := range rounds {
			r.lefts = append(r.lefts, results[0][round][i])
			r.rights = append(r.rights, results[1][round][i])
			r.control = append(r.control, results[2][round][i]/results[1][round][i])
		}
	}
	return rows, nil
}

// comparison is what several sides have measured in the same rounds.
type comparison struct {
	what, unit string
	sides      []side
	values     [][]float64 // by side and round
	control    []float64   // see row
}

// row compares two of the sides.
func (c comparison) row(left, right int) row {
	return row{
		what: c.what, unit: c.unit, goal: c.sides[left].goal, left: c.sides[left].name, right: c.sides[right].name,
		lefts: c.values[left], rights: c.values[right], control: c.control,
	}
}

// againstLast makes a row of each side but the last, against the last.
func (c comparison) againstLast() (rows []row) {
	last := len(c.sides) - 1
	for i := range last {
		rows = append(rows, c.row(i, last))
	}
	return rows
}

// measureWithControl is measure with a second run of sides[control] in each round.
func measureWithControl(ctx context.Context, rounds int, what, unit string, control int, sides []side) (comparison, error) {
	again := sides[control]
	again.name += " (control)"
	values, err := measure(ctx, rounds, what, append(slices.Clone(sides), again))
	if err != nil {
		return comparison{}, err
	}
	n := len(sides)
	return comparison{what: what, unit: unit, sides: sides, values: values[:n], control: ratios(values[n], values[control])}, nil
}

// measure has all sides run in each round, and returns what each of them has measured. It adds no
// control, and logs the values so that a later failure does not lose them.
func measure(ctx context.Context, rounds int, what string, sides []side) ([][]float64, error) {
	var runs []func(context.Context) (float64, error)
	for _, s := range sides {
		runs = append(runs, s.run)
	}
	began := time.Now()
	values, err := collect(ctx, rounds, runs...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	fmt.Fprintf(os.Stderr, "%s, in %v:\n", what, time.Since(began).Round(time.Second))
	for i, s := range sides {
		fmt.Fprintf(os.Stderr, "  %.4g %s\n", values[i], s.name)
	}
	return values, nil
}

// collect alternates the runs, and returns their results by run and counted round.
func collect[T any](ctx context.Context, rounds int, runs ...func(context.Context) (T, error)) ([][]T, error) {
	results := make([][]T, len(runs))
	var steps []func(counted bool) error
	for i, run := range runs {
		steps = append(steps, func(counted bool) error {
			result, err := run(ctx)
			if counted {
				results[i] = append(results[i], result)
			}
			return err
		})
	}
	return results, alternate(rounds, steps...)
}

// alternate runs each side once per round, in changing orders, so that drift and the effects of the
// previous side affect all sides equally. An initial warm-up round is not counted.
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

// orders returns a balanced Latin square (a Williams design): each of n elements is in each
// position, and follows each other element, equally often. That takes n orders, or 2n if n is odd.
func orders(n int) (all [][]int) {
	for first := range n {
		order := make([]int, n)
		for i := range order {
			distance := (i + 1) / 2 // 0, 1, -1, 2, -2, ...
			if i%2 == 0 {
				distance = n - distance
			}
			order[i] = (first + distance) % n
		}
		all = append(all, order)
		if n%2 == 1 {
			mirrored := slices.Clone(order)
			slices.Reverse(mirrored)
			all = append(all, mirrored)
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

func milliseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e6 }

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
