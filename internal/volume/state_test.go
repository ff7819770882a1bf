package volume

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
)

func TestLegalTransitions(t *testing.T) {
	// A row is the old state and a column the new one, both in the order of the constants.
	want := map[stateCause][len(stateNames)]string{
		byOperation: {
			Local:       ".x....",
			Uploaded:    "x.x...",
			Evicting:    ".x.xx.",
			Remote:      "....x.",
			Rehydrating: "xx.xx.",
			Quarantined: "......",
		},
		byRecovery: {
			Local:       "xx.xxx",
			Uploaded:    ".x.xxx",
			Evicting:    "......",
			Remote:      ".x.xxx",
			Rehydrating: ".x.xxx",
			Quarantined: ".x.xxx",
		},
	}
	for by, rows := range want {
		for from, row := range rows {
			for to, cell := range row {
				tr := transition{by, State(from), State(to)}
				if legal := legalTransitions[tr]; legal != (cell == 'x') {
					t.Errorf("%s: legal is %t", tr, legal)
				}
			}
		}
	}
}

// An illegal transition ends a test binary even if the caller recovers panics, as fs does.
func TestIllegalTransitionCrashesTests(t *testing.T) {
	const child = "TIERFS_TEST_ILLEGAL_TRANSITION"
	if os.Getenv(child) != "" {
		defer func() { _ = recover() }()
		newFile(&Table{log: bugtest.Fatal(nil)}, linux.Handle{}).setState(Remote, byOperation)
		return
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("transition=local to remote by operation")) {
		t.Errorf("the child ended with %v: %s", err, out)
	}
}

func TestIllegalTransitionIsLoggedInProduction(t *testing.T) {
	var logged bytes.Buffer
	newFile(&Table{log: slog.New(slog.NewTextHandler(&logged, nil))}, linux.Handle{}).setState(Remote, byOperation)
	for _, want := range []string{"level=ERROR", "local to remote by operation", t.Name()} {
		if !strings.Contains(logged.String(), want) {
			t.Errorf("the log lacks %q: %s", want, &logged)
		}
	}
}

// TestOnlySetStateAssignsState works without type information. It therefore lists the writes to
// every field named state, and tells other types by their variable names.
func TestOnlySetStateAssignsState(t *testing.T) {
	otherTypes := regexp.MustCompile(`: (p|n|m)\.state$`) // a partition, an unlinked inode, a usage cache
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var writes []string
	for _, path := range paths {
		if !strings.HasSuffix(path, "_test.go") {
			writes = append(writes, stateWrites(t, path)...)
		}
	}
	writes = slices.DeleteFunc(writes, otherTypes.MatchString)
	if want := []string{"state.go: f.state"}; !slices.Equal(writes, want) {
		t.Errorf("the state is written at %q, want only %q: call setState", writes, want)
	}
}

// stateWrites lists the places in a source file that assign a field named state, take its address,
// or set it in a File literal.
func stateWrites(t *testing.T, path string) (writes []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, text, 0)
	if err != nil {
		t.Fatal(err)
	}
	code := func(n ast.Node) string { return string(text[n.Pos()-file.FileStart : n.End()-file.FileStart]) }
	ast.Inspect(file, func(n ast.Node) bool {
		var targets []ast.Expr
		switch n := n.(type) {
		case *ast.AssignStmt:
			targets = n.Lhs
		case *ast.IncDecStmt:
			targets = []ast.Expr{n.X}
		case *ast.UnaryExpr:
			if n.Op == token.AND {
				targets = []ast.Expr{n.X}
			}
		case *ast.CompositeLit:
			if n.Type != nil && code(n.Type) == "File" && strings.Contains(code(n), "state:") {
				writes = append(writes, path+": "+code(n))
			}
		}
		for _, target := range targets {
			if field, ok := target.(*ast.SelectorExpr); ok && field.Sel.Name == "state" {
				writes = append(writes, path+": "+code(field))
			}
		}
		return true
	})
	return writes
}

func TestStateDiagramMatchesTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/segment-lifecycle.md")
	if err != nil {
		t.Fatal(err)
	}
	drawn, legal := map[string]bool{}, map[string]bool{}
	for _, arrow := range regexp.MustCompile(`(?m)^ +(\w+ --> \w+):`).FindAllStringSubmatch(string(page), -1) {
		drawn[strings.ToLower(arrow[1])] = true
	}
	for tr := range legalTransitions {
		if tr.by == byOperation {
			legal[tr.from.String()+" --> "+tr.to.String()] = true
		}
	}
	if !maps.Equal(drawn, legal) {
		t.Errorf("the diagram has %q, the table %q", slices.Sorted(maps.Keys(drawn)), slices.Sorted(maps.Keys(legal)))
	}
}
