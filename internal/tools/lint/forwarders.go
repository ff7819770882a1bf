package main

import (
	"go/ast"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/analysis"
	"honnef.co/go/tools/analysis/facts/deprecated"
)

// ownDeprecated reports a package's use of its own deprecated names, which staticcheck allows. Only
// tests and the files compat*.go, which keep the released names working, may use them.
var ownDeprecated = &analysis.Analyzer{
	Name:     "owndeprecated",
	Doc:      "report uses of a deprecated name in the package that declares it",
	Requires: []*analysis.Analyzer{deprecated.Analyzer},
	Run: func(pass *analysis.Pass) (any, error) {
		objects := pass.ResultOf[deprecated.Analyzer].(deprecated.Result).Objects
		for _, file := range pass.Files {
			name := filepath.Base(pass.Fset.File(file.Pos()).Name())
			if strings.HasPrefix(name, "compat") || strings.HasSuffix(name, "_test.go") {
				continue
			}
			for node := range ast.Preorder(file) {
				id, _ := node.(*ast.Ident)
				used := pass.TypesInfo.Uses[id]
				if notice := objects[used]; notice != nil && used.Pkg() == pass.Pkg {
					pass.Reportf(id.Pos(), "%s is deprecated: %s", id.Name, notice.Msg)
				}
			}
		}
		return nil, nil
	},
}
