package manual

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

func TestIndexListsTheGuide(t *testing.T) {
	project := os.DirFS("../../..")
	names, err := fs.Glob(project, "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}

	index := read(t, project, "docs/README.md")
	for _, name := range names {
		if name != "docs/README.md" && !strings.Contains(index, "]("+path.Base(name)+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}
