package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxCommentWidth is the limit for a line that contains only a comment, with tabs of four columns.
// Comments are wrapped at about 100 columns.
const maxCommentWidth = 120

func TestCommentWidth(t *testing.T) {
	project, files := os.DirFS("../../.."), 0
	err := fs.WalkDir(project, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == "build" || path == ".git"):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go"):
			return nil
		}
		files++
		src, err := fs.ReadFile(project, path)
		if err != nil {
			return err
		}
		return checkCommentWidth(t, path, string(src))
	})
	if err != nil || files == 0 {
		t.Fatalf("checked %d files: %v", files, err)
	}
}

func checkCommentWidth(t *testing.T, path, src string) error {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, group := range file.Comments {
		for _, c := range group.List {
			at := fset.Position(c.Pos())
			indent := src[at.Offset-at.Column+1 : at.Offset]
			width := 4*len(indent) + utf8.RuneCountInString(c.Text)
			if strings.Trim(indent, "\t") == "" && strings.HasPrefix(c.Text, "// ") && width > maxCommentWidth {
				t.Errorf("%s: the comment is %d columns wide; wrap it at 100", at, width)
			}
		}
	}
	return nil
}
