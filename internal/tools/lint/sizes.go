package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"

	"golang.org/x/tools/go/analysis"
)

const (
	maxMethods   = 60 // of a type in internal/
	maxLockFiles = 15 // the number of files that may lock one mutex
)

// sizeLimits reports a type or a mutex that has too many jobs. Test files do not count.
var sizeLimits = &analysis.Analyzer{
	Name: "sizes",
	Doc:  "report an internal type with too many methods, and a mutex that too many files lock",
	Run: func(pass *analysis.Pass) (any, error) {
		var files []*ast.File
		for _, file := range pass.Files {
			if !strings.HasSuffix(pass.Fset.File(file.Pos()).Name(), "_test.go") {
				files = append(files, file)
			}
		}
		if strings.HasPrefix(pass.Pkg.Path(), module+"/internal/") {
			checkMethods(pass, files)
		}
		checkLocks(pass, files)
		return nil, nil
	},
}

func checkMethods(pass *analysis.Pass, files []*ast.File) {
	methods := map[*types.TypeName]int{}
	for _, file := range files {
		for _, declaration := range file.Decls {
			method, ok := declaration.(*ast.FuncDecl)
			if !ok || method.Recv == nil {
				continue
			}
			receiver := nameOf(pass.TypesInfo.TypeOf(method.Recv.List[0].Type))
			methods[receiver]++
			if methods[receiver] == maxMethods+1 {
				pass.Reportf(receiver.Pos(), "%s has more than %d methods; split the type by job", receiver.Name(), maxMethods)
			}
		}
	}
}

func checkLocks(pass *analysis.Pass, files []*ast.File) {
	lockFiles := map[token.Pos]int{} // by the mutex's declaration
	for _, file := range files {
		seen := map[token.Pos]bool{}
		for node := range ast.Preorder(file) {
			mutex := lockedBy(pass.TypesInfo, node)
			if mutex == nil || seen[mutex.Pos()] {
				continue
			}
			seen[mutex.Pos()] = true
			lockFiles[mutex.Pos()]++
			if lockFiles[mutex.Pos()] == maxLockFiles+1 {
				pass.Reportf(node.Pos(), "more than %d files lock %s; split the state that it guards", maxLockFiles, mutex.Name())
			}
		}
	}
}

// lockedBy returns the field that an expression such as x.mu.Lock locks, or the type of x if that
// embeds its mutex. It returns nil for any other node.
func lockedBy(info *types.Info, node ast.Node) types.Object {
	selector, _ := node.(*ast.SelectorExpr)
	selection := info.Selections[selector]
	if selection == nil {
		return nil
	}
	method := selection.Obj()
	if method.Pkg() == nil || method.Pkg().Path() != "sync" || !strings.HasSuffix(method.Name(), "Lock") {
		return nil
	}
	if embedder := nameOf(selection.Recv()); embedder != nil && embedder.Pkg() != method.Pkg() {
		return embedder
	}
	if field, ok := selector.X.(*ast.SelectorExpr); ok {
		return info.Uses[field.Sel]
	}
	return nil
}

// nameOf returns the name of a type or of the type that it points to, or nil if there is none.
func nameOf(t types.Type) *types.TypeName {
	if pointer, ok := types.Unalias(t).(*types.Pointer); ok {
		t = pointer.Elem()
	}
	if named, ok := types.Unalias(t).(*types.Named); ok {
		return named.Obj()
	}
	return nil
}
