// Command lint runs the checks of `go vet` and the default checks of staticcheck. The go command
// runs it for each package and caches the findings:
//
//	go vet -vettool=PATH_OF_THIS_PROGRAM ./...
//
// A single program for both sets loads each package only once. For packages outside the module it
// computes only which names are deprecated and, in the standard library, which functions are pure.
// staticcheck itself analyzes all of their code, which takes minutes for the stores' SDKs.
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

// checksFor returns the checks for the package that a .cfg file from the go command describes. For
// any other argument, with which the go command queries this program, it returns all checks.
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

// registerFacts registers the fact types of a check and its dependencies. The facts are not used,
// but must be decodable because they share files with facts that are.
func registerFacts(a *analysis.Analyzer) {
	for _, fact := range a.FactTypes {
		gob.Register(fact)
	}
	for _, required := range a.Requires {
		registerFacts(required)
	}
}

func all() []*analysis.Analyzer {
	checks := append(slices.Clone(vet.Suite), packedSteps)
	analyzers := slices.Concat(simple.Analyzers, staticcheck.Analyzers, stylecheck.Analyzers, []*lint.Analyzer{unusedCode})
	for _, a := range analyzers {
		if !a.Doc.NonDefault {
			obeyIgnore(a.Analyzer)
			checks = append(checks, a.Analyzer)
		}
	}
	return checks
}
