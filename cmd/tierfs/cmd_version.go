package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/linux"
)

// sourceVersion is the version of this source tree. It is a file, so that a build needs no git
// tag and packaging/build.sh can read it too.
//
//go:embed VERSION
var sourceVersion string

// versionCommand returns the command that shows the versions of this binary and its platform.
func versionCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the versions of tierfs, Go, the kernel and FUSE",
		Long: `Show the version and commit of this binary, and the versions of Go, the kernel and the kernel's
FUSE protocol. The FUSE version is known only to root.`,
		Example: `  # Show what to quote in a bug report
  tierfs version`,
		Args: between(0, 0),
		RunE: func(*cobra.Command, []string) error { return p.printVersion() },
	}
}

func (p *program) printVersion() error {
	name, commit := buildVersion()
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintf(table, "tierfs\t%s\ncommit\t%s\ngo\t%s %s/%s\n", name, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	fmt.Fprintf(table, "kernel\t%s\nfuse\t%s\n", linux.KernelRelease(), fuseVersion())
	return table.Flush()
}

// buildVersion returns the version of this binary and the commit that it was built from. After
// `go install`, which records no commit, the module version stands for the commit.
func buildVersion() (name, commit string) {
	name = cmp.Or(version, strings.TrimSpace(sourceVersion))
	commit = "unknown"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return name, commit
	}
	if strings.HasPrefix(info.Main.Version, "v") {
		commit = info.Main.Version
	}
	dirty := ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = " (modified)"
		}
	}
	return name, commit + dirty
}

// fuseVersion returns the version of the kernel's FUSE protocol, or the reason why it is unknown.
func fuseVersion() string {
	major, minor, err := preflight.FUSEVersion()
	if err != nil {
		return fmt.Sprintf("unknown (%v)", err)
	}
	return fmt.Sprintf("%d.%d", major, minor)
}
