package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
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
	top.line("Each has a page of its own, such as " + reference("tierfs-mount", 8) + ".")
	pages := []*manualPage{top}
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && c.Name() != "help" {
			top.item(c.Name(), c.Short+".")
			pages = append(pages, commandPage(c))
		}
	}
	top.macro("SH", "EXIT STATUS")
	top.line("0: done. 1: it failed, or found something wrong. 2: the command line or the settings are wrong.")
	top.macro("SH", "FILES")
	top.item(config.DefaultFile, "Settings.")
	top.item(admin.RunDir, "Control sockets of the mounts, for root only.")
	top.item(admin.RunDir+"-status", "Read-only sockets, through which other users get the status.")
	top.macro("SH", "SEE ALSO")
	top.line(reference("tierfs.toml", 5))
	return append(pages, helperPage(), settingsPage())
}

// helperPage is about what mount(8) calls.
func helperPage() *manualPage {
	m := newPage("mount.tierfs", 8, "mounts tierfs for mount(8) and /etc/fstab")
	m.macro("SH", "DESCRIPTION")
	m.prose(`mount(8) calls it for the type tierfs. The first path is the source, the second one the mount point:

  mount -t tierfs -o store=s3://bucket/kafka-1 /var/lib/kafka /var/lib/kafka

All settings but secrets are options, such as cache.size=10GiB.`)
	m.macro("SH", "SEE ALSO")
	m.line(reference("tierfs-mount", 8) + ", " + reference("tierfs.toml", 5))
	return m
}

func commandPage(c *cobra.Command) *manualPage {
	m := newPage("tierfs-"+c.Name(), 8, c.Short)
	m.macro("SH", "SYNOPSIS")
	name, arguments, _ := strings.Cut(c.UseLine(), c.Name())
	m.line(`\fB` + escaped(name+c.Name()) + `\fR` + escaped(arguments))
	m.macro("SH", "DESCRIPTION")
	if c.Long != "" {
		m.prose(c.Long)
	} else {
		m.line(escaped(c.Short + "."))
	}
	settings := false
	m.macro("SH", "OPTIONS")
	c.InitDefaultHelpFlag()
	c.Flags().VisitAll(func(f *pflag.Flag) {
		settings = settings || f.Name == "config"
		if f.Hidden {
			return
		}
		kind, text := pflag.UnquoteUsage(f)
		term := "--" + f.Name
		if f.Shorthand != "" {
			term = "-" + f.Shorthand + ", " + term
		}
		if kind != "" {
			term += " " + kind
		}
		m.item(term, text)
	})
	if settings {
		m.macro("PP")
		m.line("Every setting but a secret has a flag as well: " + `\fB\-\-cache\-size\fR` + " for cache.size. See " + reference("tierfs.toml", 5) + ".")
	}
	m.macro("SH", "SEE ALSO")
	m.line(reference("tierfs", 8))
	return m
}

func settingsPage() *manualPage {
	m := newPage("tierfs.toml", 5, "settings of tierfs")
	m.macro("SH", "DESCRIPTION")
	m.prose("The file " + config.DefaultFile + `, or the one that --config names, is written in TOML. Flags beat environment variables, those beat the file, and the file beats the defaults.

A line such as store.url = "s3://bucket/prefix" names the store, as --store and TIERFS_STORE do.

The flag of a setting such as cache.chunk_size is --cache-chunk-size, its variable is TIERFS_CACHE_CHUNK_SIZE.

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
