package main

import (
	"golang.org/x/tools/go/analysis"
	"honnef.co/go/tools/analysis/lint"
	"honnef.co/go/tools/unused"
)

// unusedCode reports the code that staticcheck finds unused. staticcheck's analyzer only returns
// that result, and does not report it.
var unusedCode = &lint.Analyzer{
	Doc: unused.Analyzer.Doc,
	Analyzer: &analysis.Analyzer{
		Name:     "U1000",
		Doc:      "unused code",
		Requires: []*analysis.Analyzer{unused.Analyzer.Analyzer},
		Run:      reportUnused,
	},
}

func reportUnused(pass *analysis.Pass) (any, error) {
	for _, o := range pass.ResultOf[unused.Analyzer.Analyzer].(unused.Result).Unused {
		for _, f := range pass.Files {
			if file := pass.Fset.File(f.Pos()); file.Name() == o.Position.Filename {
				pass.Reportf(file.Pos(o.Position.Offset), "%s %s is unused", o.Kind, o.Name)
			}
		}
	}
	return nil, nil
}
