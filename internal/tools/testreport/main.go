// Command testreport reads the output of `go test -json`. It prints a line for each package and the
// output of each failed test, and appends the time of each test to a file:
//
//	go test -json ./... | testreport TIMES-FILE
//
// A line of that file has the seconds, the result, the package and the test. The time of a test
// includes that of its parallel subtests. The exit status of `go test` says whether the tests passed.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

const module = "github.com/tierfs/tierfs/"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: testreport TIMES-FILE")
	}
	times, err := os.OpenFile(args[0], os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	err = report(os.Stdin, os.Stdout, times)
	return errors.Join(err, times.Close())
}

// event is a line of `go test -json`.
type event struct {
	Time                          time.Time
	Action, Package, Test, Output string
	Elapsed                       float64
}

// test is a top-level test that has not ended. A package's own output belongs to a test without name.
type test struct {
	began  time.Time
	output strings.Builder
}

type reporter struct {
	out, times io.Writer
	running    map[string]map[string]*test // by package and name
}

func report(in io.Reader, out, times io.Writer) error {
	r := &reporter{out: out, times: times, running: map[string]map[string]*test{}}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		switch {
		case json.Unmarshal(lines.Bytes(), &e) != nil:
			fmt.Fprintln(out, lines.Text())
		case e.Package == "": // from the compiler
			fmt.Fprint(out, e.Output)
		default:
			r.add(e)
		}
	}
	return lines.Err()
}

func (r *reporter) add(e event) {
	name, _, subtest := strings.Cut(e.Test, "/")
	t := r.test(e.Package, name)
	switch {
	case e.Action == "output":
		if !isProgress(e.Output) {
			t.output.WriteString(e.Output)
		}
	case subtest:
	case e.Action == "run" || e.Action == "cont": // a parallel test first waits for its turn
		t.began = e.Time
	case e.Action != "pass" && e.Action != "fail" && e.Action != "skip":
	case name == "":
		r.endPackage(e)
	default:
		r.endTest(e, t)
	}
}

func (r *reporter) test(pkg, name string) *test {
	if r.running[pkg] == nil {
		r.running[pkg] = map[string]*test{}
	}
	if r.running[pkg][name] == nil {
		r.running[pkg][name] = &test{}
	}
	return r.running[pkg][name]
}

// isProgress reports whether a line is one that `go test` prints only with -v.
func isProgress(line string) bool {
	line = strings.TrimSpace(line)
	return strings.HasPrefix(line, "=== ") || strings.HasPrefix(line, "--- PASS")
}

func (r *reporter) endTest(e event, t *test) {
	delete(r.running[e.Package], e.Test)
	fmt.Fprintf(r.times, "%.2f %s %s %s\n", e.Time.Sub(t.began).Seconds(),
		e.Action, strings.TrimPrefix(e.Package, module), e.Test)
	if e.Action == "fail" {
		fmt.Fprint(r.out, t.output.String())
	}
}

// endPackage also prints the output of the tests that a panic or a timeout has cut short.
func (r *reporter) endPackage(e event) {
	name := strings.TrimPrefix(e.Package, module)
	switch e.Action {
	case "pass":
		fmt.Fprintf(r.out, "ok    %-40s %6.1f s\n", name, e.Elapsed)
	case "fail":
		for _, t := range r.running[e.Package] {
			fmt.Fprint(r.out, t.output.String())
		}
		fmt.Fprintf(r.times, "%.2f fail %s\n", e.Elapsed, name)
	}
	delete(r.running, e.Package)
}
