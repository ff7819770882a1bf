// Command lint finds faults in Go code: it has the checks of `go vet` and those of staticcheck that are on by default.
// The go command runs it on one package after the other and keeps what it found:
//
//	go vet -vettool=PATH_OF_THIS_PROGRAM ./...
//
// Both sets in one program load each package once. Of packages outside the module it only learns what is deprecated, and of the standard
// library which functions do nothing but return something. staticcheck by itself analyses all of their code, which takes minutes for the SDKs
// of the stores.
package main

import (
	"encoding/gob"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/suite/vet"
	"golang.org/x/tools/go/analysis/unitchecker"
	"honnef.co/go/tools/analysis/facts/deprecated"
	"honnef.co/go/tools/analysis/facts/purity"
	"honnef.co/go/tools/analysis/lint"
	"honnef.co/go/tools/simple"
	"honnef.co/go/tools/staticcheck"
	"honnef.co/go/tools/stylecheck"
)

const module = "github.com/tierfs/tierfs"

func main() {
	checks, err := checksFor(os.Args[len(os.Args)-1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "lint:", err)
		os.Exit(1)
	}
	unitchecker.Main(checks...)
}

// checksFor returns the checks of a package, which the go command names in a file. Any other argument is one of its questions about
// this program, which has all checks then.
func checksFor(argument string) ([]*analysis.Analyzer, error) {
	if !strings.HasSuffix(argument, ".cfg") {
		return all(), nil
	}
	text, err := os.ReadFile(argument)
	if err != nil {
		return nil, err
	}
	var unit unitchecker.Config
	if err := json.Unmarshal(text, &unit); err != nil {
		return nil, fmt.Errorf("%s: %w", argument, err)
	}
	domain, _, _ := strings.Cut(unit.ImportPath, "/")
	switch {
	case strings.HasPrefix(unit.ImportPath+"/", module+"/"):
		return all(), nil
	case strings.Contains(domain, "."):
		registerFacts(purity.Analyzer)
		return []*analysis.Analyzer{deprecated.Analyzer}, nil
	default: // the standard library
		return []*analysis.Analyzer{deprecated.Analyzer, purity.Analyzer}, nil
	}
}

// registerFacts makes what a check and those below it have learned of other packages readable. It is not used here, but stands in the same files as what is.
func registerFacts(a *analysis.Analyzer) {
	for _, fact := range a.FactTypes {
		gob.Register(fact)
	}
	for _, below := range a.Requires {
		registerFacts(below)
	}
}

func all() []*analysis.Analyzer {
	checks := slices.Clone(vet.Suite)
	for _, a := range slices.Concat(simple.Analyzers, staticcheck.Analyzers, stylecheck.Analyzers, []*lint.Analyzer{unusedCode}) {
		if !a.Doc.NonDefault {
			obeyIgnore(a.Analyzer)
			checks = append(checks, a.Analyzer)
		}
	}
	return checks
}
