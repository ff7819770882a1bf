package main

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// TestCompare checks that the sides alternate, that the warm-up round is not counted, and which
// ratio is reported.
func TestCompare(t *testing.T) {
	var order strings.Builder
	rates := map[string][]float64{"a": {99, 1, 5, 3}, "b": {99, 2, 2, 8}}
	of := func(name string) side {
		return side{name: name, run: func(context.Context) (float64, error) {
			order.WriteString(name)
			rate := rates[name][0]
			rates[name] = rates[name][1:]
			return rate, nil
		}}
	}
	r, err := compare(t.Context(), 3, "x", "MiB/s", "0.9", of("a"), of("b"))
	if err != nil || r.ratio() != 0.5 {
		t.Errorf("ratio %v, %v, want that of the first round, between 3 / 8 and 5 / 2", r.ratio(), err)
	}
	if order.String() != "baabbaab" {
		t.Errorf("order %s", order.String())
	}
	order.Reset()
	rates = map[string][]float64{"a": {9, 1, 2}, "b": {9, 3, 4}, "c": {9, 5, 8}}
	rows, err := compareAll(t.Context(), 2, "x", "MiB/s", of("a"), of("b"), of("c"))
	if err != nil || len(rows) != 2 || rows[0].ratio() != 1./5 || rows[1].ratio() != 4./8 || rows[1].left != "b" || rows[1].right != "c" {
		t.Errorf("rows %+v, %v", rows, err)
	}
	if order.String() != "cba"+"abc"+"acb" {
		t.Errorf("order %s", order.String())
	}
	rates = map[string][]float64{"a": {9, 1}, "b": {9, 3}, "c": {9, 5}}
	rows, err = compareFirst(t.Context(), 1, "x", "ms", of("a"), of("b"), of("c"))
	if err != nil || len(rows) != 2 || rows[0].ratio() != 1./3 || rows[1].ratio() != 1./5 || rows[1].left != "a" || rows[1].right != "c" {
		t.Errorf("rows against the first %+v, %v", rows, err)
	}
	var out strings.Builder
	if err := table(&out, []row{r}); err != nil || !strings.Contains(out.String(), "| x: a vs. b | 3.0 MiB/s (1.0–5.0) | 2.0 MiB/s (2.0–8.0) | 0.50 | higher | 0.9 |") {
		t.Errorf("table: %v\n%s", err, out.String())
	}
	out.Reset()
	one := row{what: "y", unit: "s", goal: "at most 5 s", lefts: []float64{3, 0.05, 7}}
	if err := table(&out, []row{one}); err != nil || !strings.Contains(out.String(), "| y | 3.0 s (0.050–7.0) |  |  | lower | at most 5 s |\n") {
		t.Errorf("table: %v\n%s", err, out.String())
	}
	out.Reset()
	r = row{what: "z", unit: "MiB/s", left: "a", right: "bc", lefts: []float64{2, 1}, rights: []float64{4, 100}}
	if err := chart(&out, []row{r, one}); err != nil || out.String() != "z\n  a  █████ 1.0 MiB/s\n  bc ████████████████████ 4.0 MiB/s\n" {
		t.Errorf("chart: %v\n%s", err, out.String())
	}
	failing := side{run: func(context.Context) (float64, error) { return 0, errors.New("broken") }}
	if _, err := compare(t.Context(), 1, "x", "", "", failing, failing); err == nil {
		t.Error("a side that fails was measured")
	}
}

func TestSVG(t *testing.T) {
	shown := row{what: "cold scan <1>", unit: "MiB/s", left: "tierfs", right: "s3fs", lefts: []float64{200}, rights: []float64{50}}
	other := shown
	other.what = "no headline"
	got := svg([]row{shown, other})
	for _, want := range []string{"cold scan &lt;1&gt;</tspan> (higher is better)", `width="500"`, `width="125"`, ">50.0 MiB/s<"} {
		if !strings.Contains(got, want) || strings.Contains(got, other.what) {
			t.Errorf("want %q and no other row in\n%s", want, got)
		}
	}
}

func TestSelectGroups(t *testing.T) {
	got, err := selectGroups("memory,fio")
	if err != nil || len(got) != 2 || got[0].name != "memory" || got[1].name != "fio" {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := selectGroups("fio,fido"); err == nil {
		t.Error("a mistyped group is ignored")
	}
}
