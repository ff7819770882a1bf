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

// anchors returns the anchors that GitHub generates for the headings of a page.
func anchors(page string) (list []string) {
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

// TestLinksFromCode checks the pages and headings that messages, comments, alerts, the dashboard and
// the packaging name.
func TestLinksFromCode(t *testing.T) {
	project := os.DirFS("../../..")
	texts, links := pages(t, project), 0
	link := regexp.MustCompile(`(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	err := fs.WalkDir(project, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "build"}, name):
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		for _, m := range link.FindAllStringSubmatch(read(t, project, name), -1) {
			links++
			page, found := texts[m[1]]
			if !found || (m[2] != "" && !slices.Contains(anchors(page), m[2])) {
				t.Errorf("%s: %s does not exist", name, m[0])
			}
		}
		return nil
	})
	if err != nil || links == 0 {
		t.Fatalf("found %d links: %v", links, err)
	}
}
