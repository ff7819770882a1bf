package main

import (
	"go/token"
	"slices"
	"strings"

	"golang.org/x/tools/go/analysis"
	"honnef.co/go/tools/analysis/facts/directives"
	"honnef.co/go/tools/analysis/lint"
)

// obeyIgnore makes a check skip the line after a comment `//lint:ignore CHECK reason`.
func obeyIgnore(a *analysis.Analyzer) {
	run := a.Run
	a.Requires = append(slices.Clone(a.Requires), directives.Analyzer)
	a.Run = func(pass *analysis.Pass) (any, error) {
		type line struct {
			file   string
			number int
		}
		at := func(pos token.Pos) line {
			p := pass.Fset.Position(pos)
			return line{p.Filename, p.Line}
		}
		ignored := map[line]bool{}
		for _, d := range pass.ResultOf[directives.Analyzer].([]lint.Directive) {
			withReason := len(d.Arguments) >= 2
			if d.Command == "ignore" && withReason && slices.Contains(strings.Split(d.Arguments[0], ","), a.Name) {
				ignored[at(d.Node.Pos())] = true
			}
		}
		report := pass.Report
		pass.Report = func(d analysis.Diagnostic) {
			if !ignored[at(d.Pos)] {
				report(d)
			}
		}
		return run(pass)
	}
}
