package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/cli/manpage"
)

// manual returns the man pages of all visible commands, of the mount helper and of the settings
// file.
func manual(root *cobra.Command) []*manpage.Page {
	top := newPage("tierfs", 8, root.Short)
	top.Macro("SH", "SYNOPSIS")
	top.Line(`\fBtierfs\fR \fICOMMAND\fR [\fIflags\fR] [\fIarguments\fR]`)
	top.Macro("SH", "DESCRIPTION")
	top.Prose(root.Long)
	top.Macro("SH", "COMMANDS")
	top.Line("Each command has its own page, such as " + manpage.Reference("tierfs-mount", 8) + ".")
	for _, group := range root.Groups() {
		top.Macro("SS", group.Title)
		listCommands(top, root, group.ID)
	}
	addExamples(top, root)
	top.Macro("SH", "EXIT STATUS")
	top.Line("0: success. 1: the command failed or found a problem. 2: the command line or the settings are invalid.")
	top.Macro("SH", "FILES")
	top.Item(config.DefaultFile, "The settings file.")
	top.Item(admin.RunDir, "Control sockets of the mounts, for root only.")
	top.Item(admin.RunDir+"-status", "Read-only status sockets of the mounts, for other users.")
	top.Macro("SH", "SEE ALSO")
	top.Line(manpage.Reference("tierfs.toml", 5))
	return append(commandPages(root), top, helperPage(), settingsPage())
}

// helperPage returns the man page of the helper that mount(8) calls.
func helperPage() *manpage.Page {
	m := newPage("mount.tierfs", 8, "mounts tierfs for mount(8) and /etc/fstab")
	m.Macro("SH", "DESCRIPTION")
	m.Prose(`mount(8) runs this helper for the file system type tierfs. The first argument is the backing directory or the store, and the second is the mount point:

  mount -t tierfs -o store=s3://my-bucket/kafka /var/lib/kafka /var/lib/kafka
  mount -t tierfs s3://my-bucket/kafka /var/lib/kafka

Every setting except a secret is a mount option, such as cache.size=10GiB.`)
	m.Macro("SH", "SEE ALSO")
	m.Line(manpage.Reference("tierfs-mount", 8) + ", " + manpage.Reference("tierfs.toml", 5))
	return m
}

// listCommands lists the subcommands in a group.
func listCommands(m *manpage.Page, parent *cobra.Command, group string) {
	for _, c := range subcommands(parent) {
		if c.GroupID == group {
			m.Item(c.Name(), c.Short+".")
		}
	}
}

func addExamples(m *manpage.Page, c *cobra.Command) {
	m.Macro("SH", "EXAMPLES")
	m.Prose(c.Example)
}

// commandPages returns a page for each visible command below parent, at any depth.
func commandPages(parent *cobra.Command) (pages []*manpage.Page) {
	for _, c := range subcommands(parent) {
		pages = append(append(pages, commandPage(c)), commandPages(c)...)
	}
	return pages
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

func commandPage(c *cobra.Command) *manpage.Page {
	m := newPage(pageName(c), 8, c.Short)
	m.Macro("SH", "SYNOPSIS")
	m.Line(`\fB` + manpage.Escape(c.CommandPath()) + `\fR` + manpage.Escape(strings.TrimPrefix(synopsis(c), c.CommandPath())))
	m.Macro("SH", "DESCRIPTION")
	m.Prose(c.Long)
	related := manpage.Reference(pageName(c.Parent()), 8)
	if c.HasSubCommands() {
		m.Macro("SH", "COMMANDS")
		listCommands(m, c, "")
		for _, sub := range subcommands(c) {
			related += ", " + manpage.Reference(pageName(sub), 8)
		}
	}
	m.Macro("SH", "OPTIONS")
	for _, f := range visibleFlags(c) {
		m.Item(describeFlag(f))
	}
	if c.Flags().Lookup("config") != nil {
		m.Macro("PP")
		m.Prose(settingFlagsNote)
		related += ", " + manpage.Reference("tierfs.toml", 5)
	}
	addExamples(m, c)
	m.Macro("SH", "SEE ALSO")
	m.Line(related)
	return m
}

func settingsPage() *manpage.Page {
	m := newPage("tierfs.toml", 5, "settings of tierfs")
	m.Macro("SH", "DESCRIPTION")
	m.Prose("The file " + config.DefaultFile + `, or the one that --config names, is written in TOML. Flags override environment variables, which override the file, which overrides the defaults.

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
			m.Macro("SH", "["+section+"]")
		}
		value := k.Default
		if value != "" {
			value = " = " + value
		}
		m.Item(k.Path[dot+1:]+value, k.Help)
	}
	m.Macro("SH", "SEE ALSO")
	m.Line(manpage.Reference("tierfs", 8) + ", " + manpage.Reference("tierfs-config", 8) + ", " + manpage.Reference("tierfs-reload", 8))
	return m
}

// newPage begins a page of this version of tierfs.
func newPage(name string, section int, short string) *manpage.Page {
	release, _ := buildVersion()
	return manpage.New(name, section, release, short)
}
