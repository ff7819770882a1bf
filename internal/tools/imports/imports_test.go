package imports

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/tierfs/tierfs/"

// maxAreas limits the directories in internal, so that a reader can take them in at a glance.
const maxAreas = 12

// listed is the output of `go list` for one package.
type listed struct {
	ImportPath string
	Imports    []string
}

func (l listed) name() string { return strings.TrimPrefix(l.ImportPath, module) }

// layerOf returns the index in layers of a package's area, or -1. Of two nested areas, the lower one counts.
func layerOf(name string) int {
	for i, areas := range slices.Backward(layers) {
		if slices.ContainsFunc(areas, func(area string) bool { return strings.HasPrefix(name+"/", area+"/") }) {
			return i
		}
	}
	return -1
}

// Every package of the program is in an area, and imports no area above it.
func TestOrder(t *testing.T) {
	for _, p := range packages(t) {
		if isTestOnly(p.name()) {
			continue
		}
		own := layerOf(p.name())
		if own < 0 {
			t.Errorf("%s is in no area", p.name())
		}
		for _, path := range p.Imports {
			name, inside := strings.CutPrefix(path, module)
			if inside && (layerOf(name) < own || independent[p.name()] == name) {
				t.Errorf("%s imports %s, which is not below it", p.name(), name)
			}
		}
	}
}

// The directory internal has only a few areas, and each describes itself.
func TestAreas(t *testing.T) {
	const internal = "../.."
	areas, err := os.ReadDir(internal)
	if err != nil || len(areas) > maxAreas {
		t.Fatalf("internal has %d entries, want at most %d: %v", len(areas), maxAreas, err)
	}
	for _, area := range areas {
		sources, _ := filepath.Glob(filepath.Join(internal, area.Name(), "*.go"))
		if len(sources) != 1 || filepath.Base(sources[0]) != "doc.go" {
			t.Errorf("internal/%s has the files %q, want only doc.go", area.Name(), sources)
		}
	}
}

// Restricted modules are imported only by the packages that they are for, and test
// helpers only by tests.
func TestOutsideModules(t *testing.T) {
	for _, p := range packages(t) {
		for _, path := range p.Imports {
			for prefix, allowed := range onlyFor {
				if strings.HasPrefix(path, prefix) && !slices.Contains(allowed, p.name()) {
					t.Errorf("%s imports %s, which is for %s only", p.name(), path, strings.Join(allowed, ", "))
				}
			}
			name := strings.TrimPrefix(path, module)
			if isTestOnly(name) && !isTestOnly(p.name()) {
				t.Errorf("%s imports %s outside its tests", p.name(), name)
			}
		}
	}
}

func isTestOnly(name string) bool {
	return slices.Contains(testOnly, name) || strings.HasPrefix(name, "integration") || strings.HasPrefix(name, "internal/suites") ||
		strings.HasPrefix(name, "internal/testutil") || strings.HasPrefix(name, "internal/tools")
}

// packages returns every package of the module that has Go files.
func packages(t *testing.T) []listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports", module+"...")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, stderr.String())
	}
	var all []listed
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p listed
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("go list printed no JSON: %v", err)
		}
		all = append(all, p)
	}
	if len(all) < 2 {
		t.Fatalf("go list found %d packages", len(all))
	}
	return all
}
