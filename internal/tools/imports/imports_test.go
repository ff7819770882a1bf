package imports

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/tierfs/tierfs/"

// listed is the output of `go list` for one package.
type listed struct {
	ImportPath string
	Imports    []string
}

func (l listed) name() string { return strings.TrimPrefix(l.ImportPath, module) }

// testOnly matches the packages that the program must not link.
var testOnly = regexp.MustCompile(`^integration|^internal/(suites|testutil|tools|objstore/sim)|test$`)

func inside(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }

// placeOf returns the longest directory in layers that contains a package, and the index of its layer or -1.
func placeOf(name string) (dir string, layer int) {
	layer = -1
	for i, dirs := range layers {
		for _, d := range dirs {
			if inside(name, d) && len(d) > len(dir) {
				dir, layer = d, i
			}
		}
	}
	return dir, layer
}

func TestImports(t *testing.T) {
	for _, p := range packages(t) {
		if testOnly.MatchString(p.name()) {
			continue
		}
		ownDir, ownLayer := placeOf(p.name())
		if ownLayer < 0 {
			t.Errorf("%s is in no layer", p.name())
		}

		for _, path := range p.Imports {
			for prefix, dir := range onlyFor {
				if strings.HasPrefix(path, prefix) && !inside(p.name(), dir) {
					t.Errorf("%s imports %s, which is only for %s", p.name(), path, dir)
				}
			}

			name, ours := strings.CutPrefix(path, module)
			dir, layer := placeOf(name)
			switch {
			case !ours:
			case testOnly.MatchString(name):
				t.Errorf("%s imports %s outside its tests", p.name(), name)
			case layer < ownLayer:
				t.Errorf("%s imports %s, which is above it", p.name(), name)
			case dir != ownDir && slices.Contains(jobs, dir) && slices.Contains(jobs, ownDir):
				t.Errorf("%s imports %s, which is another job", p.name(), name)
			}
		}
	}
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
