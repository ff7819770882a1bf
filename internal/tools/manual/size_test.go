package manual

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

// TestGuideSize keeps the guide short enough to be read in an evening, and all of it in the index.
func TestGuideSize(t *testing.T) {
	const maxPages, maxWords = 16, 25_000
	project := os.DirFS("../../..")
	names, err := fs.Glob(project, "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	index, words := read(t, project, "docs/README.md"), 0
	for _, name := range names {
		words += len(strings.Fields(read(t, project, name)))
		if name != "docs/README.md" && !strings.Contains(index, "]("+path.Base(name)+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
	if len(names) > maxPages || words > maxWords {
		t.Errorf("the guide has %d pages and %d words, want at most %d and %d; move rare cases to docs/reference",
			len(names), words, maxPages, maxWords)
	}
}

// TestManualSize limits the guide, the reference and the internals together, with their code blocks.
func TestManualSize(t *testing.T) {
	const limit = 88_000
	project := os.DirFS("../../..")

	words := 0
	for name := range pages(t, project) {
		if strings.HasPrefix(name, "docs/") {
			words += len(strings.Fields(read(t, project, name)))
		}
	}

	t.Logf("the manual has %d words", words)
	if words >= limit {
		t.Errorf("want fewer than %d words; cut internals that repeat a package comment", limit)
	}
}

func TestReadmeSize(t *testing.T) {
	const limit = 120
	if lines := strings.Count(read(t, os.DirFS("../../.."), "README.md"), "\n"); lines >= limit {
		t.Errorf("README.md has %d lines, want fewer than %d", lines, limit)
	}
}

// TestBenchmarksSize keeps the benchmarks page to one run. Earlier runs are in the Git history.
func TestBenchmarksSize(t *testing.T) {
	const page, limit = "docs/reference/benchmarks.md", 1500
	if words := len(strings.Fields(read(t, os.DirFS("../../.."), page))); words > limit {
		t.Errorf("%s has %d words, want at most %d", page, words, limit)
	}
}
