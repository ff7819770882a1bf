//go:build ci

package crash

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	stepName   = regexp.MustCompile(`^[a-z]+:[a-z-]+$`)
	stepSuffix = regexp.MustCompile(`^:[a-z-]+$`)

	// withoutDaemon matches the source files of repairs and restores. Those run without a daemon,
	// and their own tests interrupt them at each step.
	withoutDaemon = regexp.MustCompile(`/check/(attached|indexes|repair)|/restore/|/backing/restore\.go$`)
)

// sourceSteps returns the names of all durable steps in the source code of the packages below
// internal, and of the backup: every string that looks like a step, every argument of step, and the
// names that convertToMarker builds from its caller's operation.
func sourceSteps(t *testing.T) map[string]bool {
	t.Helper()
	var files []string
	for _, pattern := range []string{"internal/*", "internal/*/*", "internal/*/*/*", "upload/backup"} {
		matches, err := filepath.Glob("../../" + pattern + "/*.go")
		if err != nil || len(matches) == 0 {
			t.Fatalf("no sources in %s: %v", pattern, err)
		}
		files = append(files, matches...)
	}
	found := map[string]bool{}
	var operations, suffixes []string
	for _, path := range files {
		isTest := strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/suites/")
		if isTest || withoutDaemon.MatchString(path) || strings.Contains(path, "/objstore/") {
			continue
		}
		src, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, src, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.BasicLit:
				switch s := literal(n); {
				case stepName.MatchString(s):
					found[s] = true
				case stepSuffix.MatchString(s) && s != ":done":
					suffixes = append(suffixes, s)
				}
			case *ast.CallExpr:
				if called, ok := n.Fun.(*ast.SelectorExpr); ok && len(n.Args) > 0 {
					switch s := literal(n.Args[0]); {
					case s == "", s == "alive": // "alive" is the liveness probe's hook, not a durable step
					case called.Sel.Name == "step", called.Sel.Name == "Step":
						found[s] = true
					case called.Sel.Name == "convertToMarker":
						operations = append(operations, s)
					}
				}
			}
			return true
		})
	}
	for _, op := range operations {
		for _, suffix := range suffixes {
			found[op+suffix] = true
		}
	}
	return found
}

// literal is the value of a string in the sources, "" for everything else.
func literal(n ast.Node) string {
	lit, ok := n.(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return ""
	}
	s, _ := strconv.Unquote(lit.Value)
	return s
}

// TestReleaseHasNoCrashPoints checks that a normal build contains no crash points.
func TestReleaseHasNoCrashPoints(t *testing.T) {
	for tags, want := range map[string]bool{"": false, "crashpoints": true} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-tags", tags, "-f", "{{.GoFiles}}", "../../internal/daemon/process").Output()
		if err != nil {
			t.Fatal(err)
		}
		if has := strings.Contains(string(out), "crashpoints.go"); has != want {
			t.Errorf("with the tags %q the crash points are built in: %v", tags, has)
		}
	}
}

// notHere lists the steps that no scenario reaches. A name that ends in a colon stands for all
// steps of an operation. The crash tests of package volume cover them.
//
// evict:flush occurs only in write-back mode while the broker has the segment open for writing.
// Orphan collection needs a day, and a serial ten minutes. No volume here changes its owner or
// is restored, no broker opens a seeded partition, and the broker is not Iggy. The remaining steps
// turn tiering off for a topic or the volume, after which nothing else could be tested.
var notHere = []string{
	"evict:flush", "leave:fsync", "leave:dirsync", "leave:tombstone", "withdraw:epoch", "withdraw:owner", "withdraw:forget", "withdraw:registry",
	"sign:serial", "housekeeping:note", "sweep:registry", "sweep:tombstone", "renew:", "evict:start",
	"hold:abort", "hold:tombstones", "plant:start", "plant:taken", "plant:recovery-points", "plant:fresh-gone", "boot:planting",
	"mount:record", "unmount:record", "evict:resize", // see TestCrash and TestCrashAfterAccident of package volume
	"fork:", "switch:", // no volume here is copied or has a second upload; see TestFork and TestCrashSwitchCopy of package volume
}

func isNotHere(step string) bool {
	operation, _, _ := strings.Cut(step, ":")
	return slices.Contains(notHere, step) || slices.Contains(notHere, operation+":")
}

// TestMatrixComplete checks that the matrix and the source code have the same steps.
func TestMatrixComplete(t *testing.T) {
	sources, matrix := sourceSteps(t), map[string]bool{}
	for _, p := range allPoints() {
		if p != "" {
			matrix[p.step()] = true
		}
	}
	for step := range sources {
		if !matrix[step] && !isNotHere(step) {
			t.Errorf("the durable step %s is in no scenario", step)
		}
	}
	for step := range matrix {
		if !sources[step] {
			t.Errorf("the sources have no durable step %s", step)
		}
	}
}
