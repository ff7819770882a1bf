package testrules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// Every product type that embeds objstore.Store has an Unwrap method. Without it the type hides the
// encryption keys of the store, and storevalue.Get panics. This rule also covers untested code.
func TestStoreWrappersUnwrap(t *testing.T) {
	module := os.DirFS("../../..")
	var wrappers, unwrapping []string
	err := fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "build" || name == ".git" || name == "objstore" || entry.Name() == "testdata"):
			return fs.SkipDir // the decorators of package objstore are applied before the keys
		case !strings.HasSuffix(name, ".go") || testCode.MatchString(name):
			return nil
		}
		source, err := fs.ReadFile(module, name)
		if err != nil || !strings.Contains(string(source), "objstore.Store") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.TypeSpec:
				if embedsStore(n.Type) {
					wrappers = append(wrappers, path.Dir(name)+"."+n.Name.Name)
				}
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.Name == "Unwrap" {
					receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"), "[")
					unwrapping = append(unwrapping, path.Dir(name)+"."+receiver)
				}
			}
		}
		return nil
	})
	if err != nil || len(wrappers) == 0 {
		t.Fatalf("found %d wrappers: %v", len(wrappers), err)
	}
	for _, name := range wrappers {
		if !slices.Contains(unwrapping, name) {
			t.Errorf("%s embeds objstore.Store, and needs the method Unwrap() objstore.Store; see storevalue.Wrapper", name)
		}
	}
}

func embedsStore(e ast.Expr) bool {
	s, ok := e.(*ast.StructType)
	return ok && slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool {
		return f.Names == nil && types.ExprString(f.Type) == "objstore.Store"
	})
}
