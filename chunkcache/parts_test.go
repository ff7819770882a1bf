package chunkcache

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// The tests of the whole cache expect these values of the parts' constants with the same names.
const (
	chunksDir, accessFile, tagFile = "chunks", "access", "CACHEDIR.TAG" // chunkfile

	minSpacing = 16 << 10 // fetch

	scanTimeout, maxTurnTimeout     = 5 * time.Second, 2 * time.Minute // scan
	sendLingerTime                  = 250 * time.Millisecond
	longScan, maxStreams, minWindow = 64 << 20, 8, 2

	backgroundQueue, firstResponse, fewSlots = 8, 49, 12 // sched
	recheckInterval                          = 15 * time.Second

	thrashTime = time.Hour // space
)

// field reads the private state of a part, by the names of nested fields of *p. It panics if a field
// does not exist.
func field(p any, path ...string) reflect.Value {
	v := reflect.ValueOf(p).Elem()
	for _, name := range path {
		v = v.FieldByName(name)
	}
	return v
}

// runningJobs counts the running background fetches, or the other ones.
func (f *fixture) runningJobs(background bool) (n int64) {
	for k := range fetch.NumClasses {
		if k.IsBackground() == background {
			n += field(f.sched, "running").Index(int(k)).FieldByName("jobs").Int()
		}
	}
	return n
}

// The parts that decide can neither do I/O nor read a clock, and import no other part.
func TestPartsHaveNoEffects(t *testing.T) {
	for _, part := range []string{"fetch", "scan", "sched", "space"} {
		names, err := filepath.Glob(filepath.Join("internal", part, "*.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("the part %s has no files: %v", part, err)
		}

		set := token.NewFileSet()
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(set, name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if hasEffect(node) {
					t.Errorf("%v: a part must leave this to Cache", set.Position(node.Pos()))
				}
			}
		}
	}
}

func hasEffect(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.GoStmt, *ast.SendStmt, *ast.SelectStmt:
		return true
	case *ast.ImportSpec:
		allowed := strings.Fields("cmp container/list crypto/sha256 encoding/binary fmt maps math slices sort sync time")
		allowed = append(allowed, "github.com/tierfs/tierfs/chunkcache/internal/fetch")
		return !slices.Contains(allowed, strings.Trim(node.Path.Value, `"`))
	case *ast.CallExpr:
		name := types.ExprString(node.Fun)
		isTimeFunction := strings.HasPrefix(name, "time.") && strings.Count(name, ".") == 1
		return isTimeFunction && name != "time.Duration"
	}
	return false
}
