package main

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// These texts are in Markdown, from which the libraries generate the pages.
const (
	topSections = `
# EXIT STATUS
0: success. 1: the command failed or found a problem. 2: the command line or the settings are invalid.

# FILES
**` + config.DefaultFile + `**
: The settings file. See **tierfs.toml(5)**.

**` + admin.RunDir + `**
: Control sockets of the mounts, for root only.

**` + admin.RunDir + `-status**
: Read-only status sockets of the mounts, for other users.`

	mountHelperPage = `# NAME
mount.tierfs \- mounts tierfs for mount(8) and /etc/fstab

# DESCRIPTION
mount(8) runs this helper for the file system type tierfs. The first argument is the backing directory or the store,
and the second is the mount point:

    mount -t tierfs -o store=s3://my-bucket/kafka /var/lib/kafka /var/lib/kafka
    mount -t tierfs s3://my-bucket/kafka /var/lib/kafka

Every setting except a secret is a mount option, such as cache.size=10GiB.

# SEE ALSO
**tierfs-mount(8)**, **tierfs.toml(5)**
`

	settingsIntroduction = `# NAME
tierfs.toml \- settings of tierfs

# DESCRIPTION
The file ` + config.DefaultFile + `, or the one that --config names, is written in TOML. Flags override environment
variables, which override the file, which overrides the defaults.

A line such as store.url = "s3://my-bucket/kafka" names the store, as --store and TIERFS_STORE do.

The flag of a setting such as cache.chunk_size is --cache-chunk-size, and its environment variable is
TIERFS_CACHE_CHUNK_SIZE.

Durations are written "300 ms", "6 h" or "1 d", sizes "64 MiB" or "4 GB".

# SETTINGS
`
)

// addManual adds the man pages of all visible commands, of the mount helper and of the settings file.
func addManual(files map[string][]byte) error {
	release, _ := buildVersion()
	source := "tierfs " + release
	render := func(name string, section int, text string) {
		title := fmt.Sprintf("%% %q \"%d\" \"\" %q tierfs\n", strings.ToUpper(name), section, source)
		files[fmt.Sprintf("man/man%d/%s.%[1]d", section, name)] = md2man.Render([]byte(title + text))
	}
	render("mount.tierfs", 8, mountHelperPage)
	render("tierfs.toml", 5, settingsPage())

	root, _ := new(program).commands() // a tree of its own, because its texts become Markdown
	root.DisableAutoGenTag = true
	for commands := []*cobra.Command{root}; len(commands) > 0; commands = commands[1:] {
		c := commands[0]
		commands = append(commands, subcommands(c)...)
		convertToMarkdown(c)

		var page bytes.Buffer
		if err := doc.GenMan(c, &doc.GenManHeader{Section: "8", Source: source, Manual: "tierfs"}, &page); err != nil {
			return fmt.Errorf("man page of %s: %w", c.CommandPath(), err)
		}
		files["man/man8/"+pageName(c)+".8"] = page.Bytes()
	}
	return nil
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

func settingsPage() string {
	page := settingsIntroduction
	for _, k := range config.Keys() {
		page += definition(k.Path+human.When(k.Default != "", " = "+k.Default), k.Help)
	}
	return page + "# SEE ALSO\n**tierfs(8)**, **tierfs-config(8)**, **tierfs-reload(8)**\n"
}

// convertToMarkdown rewrites the plain texts of a command, and adds what only its man page says.
func convertToMarkdown(c *cobra.Command) {
	c.Long = asMarkdown(c.Long + human.When(hasSettingFlags(c), "\n\n"+settingFlagsNote))
	if c.HasAvailableSubCommands() {
		c.Long += "\n\n# COMMANDS\n"
	}
	for _, sub := range subcommands(c) {
		c.Long += definition(sub.Name(), sub.Short)
	}
	if !c.HasParent() {
		c.Long += topSections
	}
	for _, f := range visibleFlags(c) {
		_, usage := placeholderOf(f)
		f.Usage = asMarkdown(usage)
	}
}

// definition returns an entry of a list with a bold term.
func definition(term, text string) string {
	return fmt.Sprintf("**%s**\n: %s\n\n", asMarkdown(term), asMarkdown(text))
}

var markdownSyntax = regexp.MustCompile("[\\\\`*_<>\\[\\]]")

// asMarkdown returns Markdown that shows a plain text. Indented paragraphs are examples, and keep their lines.
func asMarkdown(text string) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, paragraph := range paragraphs {
		paragraphs[i] = markdownSyntax.ReplaceAllString(paragraph, `\$0`)
		if strings.HasPrefix(paragraph, " ") {
			paragraphs[i] = "```\n" + paragraph + "\n```"
		}
	}
	return strings.Join(paragraphs, "\n\n")
}
