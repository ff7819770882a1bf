package main

import (
	"go/ast"
	"go/token"
	"slices"

	"golang.org/x/tools/go/analysis"
)

// packedSteps reports an if or switch whose header has a step of its own, such as `if x.f = y; ok`.
// The header may only declare or assign plain variables.
var packedSteps = &analysis.Analyzer{
	Name: "packed",
	Doc:  "report statements that are packed into the header of an if or switch",
	Run: func(pass *analysis.Pass) (any, error) {
		for _, file := range pass.Files {
			for node := range ast.Preorder(file) {
				if step := headerOf(node); step != nil && !setsVariables(step) {
					pass.Reportf(step.Pos(), "write this step on a line of its own")
				}
			}
		}
		return nil, nil
	},
}

func headerOf(node ast.Node) ast.Stmt {
	switch node := node.(type) {
	case *ast.IfStmt:
		return node.Init
	case *ast.SwitchStmt:
		return node.Init
	}
	return nil
}

func setsVariables(step ast.Stmt) bool {
	assignment, ok := step.(*ast.AssignStmt)
	if !ok || (assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN) {
		return false
	}
	return !slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		_, variable := target.(*ast.Ident)
		return !variable
	})
}
