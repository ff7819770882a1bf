package manpage

import (
	"fmt"
	"strings"
)

// Page is a manual page under construction.
type Page struct {
	name    string // such as "tierfs-mount"
	section int
	text    strings.Builder
}

// Path returns the path of the page relative to a directory such as /usr/share.
func (m *Page) Path() string {
	return fmt.Sprintf("man/man%d/%s.%d", m.section, m.name, m.section)
}

// New begins a page with its title line and its NAME section. release is the version of tierfs.
func New(name string, section int, release, short string) *Page {
	m := &Page{name: name, section: section}
	m.Macro("TH", strings.ToUpper(name), fmt.Sprint(section), "", "tierfs "+release, "tierfs")
	m.Macro("SH", "NAME")
	m.Line(Escape(name) + ` \- ` + Escape(short))
	return m
}

// Macro adds a line with a macro and its quoted arguments.
func (m *Page) Macro(name string, args ...string) {
	m.text.WriteString("." + name)
	for _, a := range args {
		m.text.WriteString(` "` + strings.ReplaceAll(Escape(a), `"`, `\(dq`) + `"`)
	}
	m.text.WriteByte('\n')
}

// Line adds a line of text that is escaped already.
func (m *Page) Line(s string) {
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	m.text.WriteString(s + "\n")
}

// Item adds a list entry with a bold term and its description.
func (m *Page) Item(term, text string) {
	m.Macro("TP")
	m.Line(`\fB` + Escape(term) + `\fR`)
	m.Line(Escape(text))
}

// Prose adds paragraphs. Indented lines are examples and stay as they are.
func (m *Page) Prose(text string) {
	for i, paragraph := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		if i > 0 {
			m.Macro("PP")
		}
		example := strings.HasPrefix(paragraph, " ")
		if example {
			m.Macro("EX")
		}
		for l := range strings.SplitSeq(paragraph, "\n") {
			m.Line(Escape(l))
		}
		if example {
			m.Macro("EE")
		}
	}
}

// Escape escapes a text so that man(1) shows it literally.
func Escape(s string) string { return strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(s) }

// Reference formats a reference to another page.
func Reference(name string, section int) string {
	return fmt.Sprintf(`\fB%s\fR(%d)`, Escape(name), section)
}

// String returns the roff source of the page.
func (m *Page) String() string { return m.text.String() }
