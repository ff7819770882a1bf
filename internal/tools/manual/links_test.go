package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var manualLink = regexp.MustCompile(`docs/[\w/-]+\.md(?:#[\w-]+)?`)

func read(t *testing.T, project fs.FS, name string) string {
	t.Helper()
	text, err := fs.ReadFile(project, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// pages returns the text of each Markdown page by its path, without fenced code blocks.
func pages(t *testing.T, project fs.FS) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		names, err := fs.Glob(project, pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("%s: no pages: %v", pattern, err)
		}
		for _, name := range names {
			texts[name] = regexp.MustCompile("(?s)```.*?```").ReplaceAllString(read(t, project, name), "")
		}
	}
	return texts
}

// anchors returns the explicit anchors of a page, and those that GitHub generates for its headings.
func anchors(page string) (list []string) {
	for _, m := range regexp.MustCompile(`<a id="([\w-]+)">`).FindAllStringSubmatch(page, -1) {
		list = append(list, m[1])
	}

	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		heading := regexp.MustCompile(`[^\w -]`).ReplaceAllString(strings.ToLower(m[1]), "")
		list = append(list, strings.ReplaceAll(heading, " ", "-"))
	}
	return list
}

// TestLinks checks that every relative link has a target, and that every page has a link to it.
func TestLinks(t *testing.T) {
	project := os.DirFS("../../..")
	texts, linked := pages(t, project), map[string]bool{"README.md": true}
	for name, text := range texts {
		for _, m := range regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`).FindAllStringSubmatch(text, -1) {
			target, anchor := name, m[2]
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
				linked[target] = true
			}
			if _, err := fs.Stat(project, target); err != nil {
				t.Errorf("%s: %v", name, err)
			} else if anchor != "" && !slices.Contains(anchors(texts[target]), anchor) {
				t.Errorf("%s: %s has no heading #%s", name, target, anchor)
			}
		}
	}
	for name := range texts {
		if !linked[name] {
			t.Errorf("no page links to %s", name)
		}
	}
}

// exists reports whether a link from the root of the project leads to a page, and to its anchor.
func exists(texts map[string]string, link string) bool {
	name, anchor, _ := strings.Cut(link, "#")
	page, found := texts[name]
	return found && (anchor == "" || slices.Contains(anchors(page), anchor))
}

// sources returns the text of each file of the project by its path.
func sources(t *testing.T, project fs.FS) map[string]string {
	t.Helper()
	texts := map[string]string{}
	err := fs.WalkDir(project, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "build"}, name):
			return fs.SkipDir
		case entry.Type().IsRegular():
			texts[name] = read(t, project, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

// TestLinksFromCode checks the pages and headings that messages, comments, alerts, the dashboard and
// the packaging name.
func TestLinksFromCode(t *testing.T) {
	project := os.DirFS("../../..")
	texts, links := pages(t, project), 0
	for name, source := range sources(t, project) {
		for _, link := range manualLink.FindAllString(source, -1) {
			links++
			if !exists(texts, link) {
				t.Errorf("%s: %s does not exist", name, link)
			}
		}
	}

	if links == 0 {
		t.Fatal("found no links")
	}
}
