package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
)

// A manualPage is a page for man(1), in the format of man(7).
type manualPage struct {
	name    string // "tierfs-mount"
	section int
	text    strings.Builder
}

// path returns where the page lies below a directory such as /usr/share.
func (m *manualPage) path() string {
	return fmt.Sprintf("man/man%d/%s.%d", m.section, m.name, m.section)
}

// newPage begins a page with its title and its name.
func newPage(name string, section int, short string) *manualPage {
	m := &manualPage{name: name, section: section}
	release, _ := buildVersion()
	m.macro("TH", strings.ToUpper(name), fmt.Sprint(section), "", "tierfs "+release, "tierfs")
	m.macro("SH", "NAME")
	m.line(escaped(name) + ` \- ` + escaped(short))
	return m
}

// macro adds a line that begins with a macro, which has its arguments in quotes.
func (m *manualPage) macro(name string, args ...string) {
	m.text.WriteString("." + name)
	for _, a := range args {
		m.text.WriteString(` "` + strings.ReplaceAll(escaped(a), `"`, `\(dq`) + `"`)
	}
	m.text.WriteByte('\n')
}

// line adds a line of text that is escaped already.
func (m *manualPage) line(s string) {
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	m.text.WriteString(s + "\n")
}

// item adds an entry of a list: a term in bold letters, and what it means.
func (m *manualPage) item(term, text string) {
	m.macro("TP")
	m.line(`\fB` + escaped(term) + `\fR`)
	m.line(escaped(text))
}

// prose adds paragraphs. Indented lines are examples and stay as they are.
func (m *manualPage) prose(text string) {
	for i, paragraph := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		if i > 0 {
			m.macro("PP")
		}
		example := strings.HasPrefix(paragraph, " ")
		if example {
			m.macro("EX")
		}
		for l := range strings.SplitSeq(paragraph, "\n") {
			m.line(escaped(l))
		}
		if example {
			m.macro("EE")
		}
	}
}

// escaped writes a text so that man(1) shows it as it is.
func escaped(s string) string { return strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(s) }

// manual returns the pages of all commands that people run, and that of the settings file.
func manual(root *cobra.Command) []*manualPage {
	top := newPage("tierfs", 8, root.Short)
	top.macro("SH", "SYNOPSIS")
	top.line(`\fBtierfs\fR \fICOMMAND\fR [\fIflags\fR] [\fIarguments\fR]`)
	top.macro("SH", "DESCRIPTION")
	top.prose(root.Long)
	top.macro("SH", "COMMANDS")
	top.line("Each command has its own page, such as " + reference("tierfs-mount", 8) + ".")
	for _, group := range root.Groups() {
		top.macro("SS", group.Title)
		top.commands(root, group.ID)
	}
	top.examples(root)
	top.macro("SH", "EXIT STATUS")
	top.line("0: success. 1: the command failed or found a problem. 2: the command line or the settings are invalid.")
	top.macro("SH", "FILES")
	top.item(config.DefaultFile, "The settings file.")
	top.item(admin.RunDir, "Control sockets of the mounts, for root only.")
	top.item(admin.RunDir+"-status", "Read-only status sockets of the mounts, for other users.")
	top.item(admin.RunDir+"-status", "Read-only sockets, through which other users get the status.")
	top.macro("SH", "SEE ALSO")
	top.line(reference("tierfs.toml", 5))
	return append(commandPages(root), top, helperPage(), settingsPage())
}

// helperPage is about what mount(8) calls.
func helperPage() *manualPage {
	m := newPage("mount.tierfs", 8, "mounts tierfs for mount(8) and /etc/fstab")
	m.macro("SH", "DESCRIPTION")
	m.prose(`mount(8) runs this helper for the file system type tierfs. The first argument is the backing directory or the store, and the second is the mount point:

  mount -t tierfs -o store=s3://my-bucket/kafka /var/lib/kafka /var/lib/kafka
  mount -t tierfs s3://my-bucket/kafka /var/lib/kafka

Every setting except a secret is a mount option, such as cache.size=10GiB.`)
	m.macro("SH", "SEE ALSO")
	m.line(reference("tierfs-mount", 8) + ", " + reference("tierfs.toml", 5))
	return m
}

// commands lists the subcommands in a group.
func (m *manualPage) commands(parent *cobra.Command, group string) {
	for _, c := range subcommands(parent) {
		if c.GroupID == group {
			m.item(c.Name(), c.Short+".")
		}
	}
}

func (m *manualPage) examples(c *cobra.Command) {
	m.macro("SH", "EXAMPLES")
	m.prose(c.Example)
}

// commandPages returns a page for each visible command below parent, at any depth.
func commandPages(parent *cobra.Command) (pages []*manualPage) {
	for _, c := range subcommands(parent) {
		pages = append(append(pages, commandPage(c)), commandPages(c)...)
	}
	return pages
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

func commandPage(c *cobra.Command) *manualPage {
	m := newPage(pageName(c), 8, c.Short)
	m.macro("SH", "SYNOPSIS")
	m.line(`\fB` + escaped(c.CommandPath()) + `\fR` + escaped(strings.TrimPrefix(synopsis(c), c.CommandPath())))
	m.macro("SH", "DESCRIPTION")
	m.prose(c.Long)
	related := reference(pageName(c.Parent()), 8)
	if c.HasSubCommands() {
		m.macro("SH", "COMMANDS")
		m.commands(c, "")
		for _, sub := range subcommands(c) {
			related += ", " + reference(pageName(sub), 8)
		}
	}
	m.macro("SH", "OPTIONS")
	for _, f := range visibleFlags(c) {
		m.item(describeFlag(f))
	}
	if c.Flags().Lookup("config") != nil {
		m.macro("PP")
		m.prose(settingFlagsNote)
		related += ", " + reference("tierfs.toml", 5)
	}
	m.examples(c)
	m.macro("SH", "SEE ALSO")
	m.line(related)
	return m
}

func settingsPage() *manualPage {
	m := newPage("tierfs.toml", 5, "settings of tierfs")
	m.macro("SH", "DESCRIPTION")
	m.prose("The file " + config.DefaultFile + `, or the one that --config names, is written in TOML. Flags override environment variables, which override the file, which overrides the defaults.

A line such as store.url = "s3://my-bucket/kafka" names the store, as --store and TIERFS_STORE do.

The flag of a setting such as cache.chunk_size is --cache-chunk-size, and its environment variable is TIERFS_CACHE_CHUNK_SIZE.

Durations are written "300 ms", "6 h" or "1 d", sizes "64 MiB" or "4 GB".`)
	section := ""
	for _, k := range config.Keys() {
		dot := strings.LastIndexByte(k.Path, '.')
		if k.Unused {
			continue
		}
		if k.Path[:dot] != section {
			section = k.Path[:dot]
			m.macro("SH", "["+section+"]")
		}
		value := k.Default
		if value != "" {
			value = " = " + value
		}
		m.item(k.Path[dot+1:]+value, k.Help)
	}
	m.macro("SH", "SEE ALSO")
	m.line(reference("tierfs", 8) + ", " + reference("tierfs-config", 8) + ", " + reference("tierfs-reload", 8))
	return m
}

// reference names another page.
func reference(name string, section int) string {
	return fmt.Sprintf(`\fB%s\fR(%d)`, escaped(name), section)
}
