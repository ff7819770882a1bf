package imports

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Package tier is used only as tierUses allows, also in tests and under any build tag.
func TestTierOnlyForReleasedSignatures(t *testing.T) {
	project := os.DirFS("../../..")
	uses := 0
	err := fs.WalkDir(project, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{"build", ".git", "tier"}, file):
			return fs.SkipDir
		case !strings.HasSuffix(file, ".go"):
			return nil
		}

		source, err := fs.ReadFile(project, file)
		if err != nil {
			return err
		}
		for _, name := range tierNames(t, file, string(source)) {
			uses++
			if !mayUse(file, name) {
				t.Errorf("%s uses tier.%s; use the name to which it forwards", file, name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if uses == 0 {
		t.Fatal("found no use of package tier")
	}
}

func mayUse(file, name string) bool {
	for pattern, names := range tierUses {
		matches, _ := path.Match(pattern, file) // a malformed pattern allows nothing
		if matches && slices.Contains(names, name) {
			return true
		}
	}
	return false
}

// tierNames returns the names of package tier to which a file refers.
func tierNames(t *testing.T, file, source string) (names []string) {
	t.Helper()
	quoted := strconv.Quote(module + "tier")
	if !strings.Contains(source, quoted) {
		return nil
	}

	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(parsed) {
		switch n := node.(type) {
		case *ast.ImportSpec:
			if n.Path.Value == quoted && n.Name != nil {
				t.Errorf("%s imports tier under the name %s, which hides its uses", file, n.Name)
			}
		case *ast.SelectorExpr:
			if types.ExprString(n.X) == "tier" {
				names = append(names, n.Sel.Name)
			}
		}
	}
	return names
}
