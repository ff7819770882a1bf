package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"

	"golang.org/x/tools/go/analysis"
)

func TestSizeLimits(t *testing.T) {
	const (
		method   = "func (*T) M%d() {}"
		field    = "func f%d(t *T) { t.mu.Lock(); t.mu.RLock() }"
		embedded = "func f%d(t *T) { t.Lock() }"
	)
	for name, c := range map[string]struct {
		dir, suffix, code string
		files             int
		want              string
	}{
		"60 methods":                  {"internal/p", ".go", method, 60, ""},
		"61 methods":                  {"internal/p", ".go", method, 61, "T has more than 60 methods"},
		"methods in tests":            {"internal/p", "_test.go", method, 61, ""},
		"methods outside internal":    {"p", ".go", method, 61, ""},
		"15 files":                    {"p", ".go", field, 15, ""},
		"16 files":                    {"p", ".go", field, 16, "more than 15 files lock mu"},
		"16 files, an embedded mutex": {"p", ".go", embedded, 16, "more than 15 files lock T"},
		"locks in tests":              {"p", "_test.go", field, 16, ""},
	} {
		t.Run(name, func(t *testing.T) {
			sources := map[string]string{"t.go": `import "sync"; type T struct { sync.Mutex; mu sync.RWMutex }`}
			for i := range c.files {
				sources[fmt.Sprint(i, c.suffix)] = fmt.Sprintf(c.code, i)
			}
			if got := sizeFindings(t, c.dir, sources); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// sizeFindings returns the findings, without their advice, in a package that has the given files.
func sizeFindings(t *testing.T, dir string, sources map[string]string) (found string) {
	t.Helper()
	pass := &analysis.Pass{Fset: token.NewFileSet(), TypesInfo: &types.Info{
		Types:      map[ast.Expr]types.TypeAndValue{},
		Uses:       map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{},
	}}
	pass.Report = func(d analysis.Diagnostic) {
		finding, _, _ := strings.Cut(d.Message, ";")
		found += finding
	}
	for name, source := range sources {
		file, err := parser.ParseFile(pass.Fset, name, "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		pass.Files = append(pass.Files, file)
	}
	var err error
	config := types.Config{Importer: fakeSync{}}
	pass.Pkg, err = config.Check(module+"/"+dir, pass.Fset, pass.Files, pass.TypesInfo)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sizeLimits.Run(pass); err != nil {
		t.Fatal(err)
	}
	return found
}

// fakeSync imports a small version of package sync. A binary that is built with -trimpath cannot
// find the real one.
type fakeSync struct{}

func (fakeSync) Import(path string) (*types.Package, error) {
	const source = `package sync
		type Mutex struct{}
		type RWMutex struct{ Mutex }
		func (*Mutex) Lock() {}
		func (*RWMutex) RLock() {}`
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "sync.go", source, 0)
	if err != nil {
		return nil, err
	}
	return new(types.Config).Check(path, positions, []*ast.File{file}, nil)
}
