// Command tierfs mounts a log broker's data directory with tiered storage, and
// asks and tells the mounts of this machine.
//
// This package parses the command line and wires the other packages together;
// it decides nothing about segments. `tierfs mount` stays in the foreground as the
// holder of the daemon that serves the mount, its child, or, under systemd with an fd
// store, as the daemon itself (package holder). The other commands talk to the daemon
// over its control socket (package admin), or work on a source or a store directly.
//
// Exit status: 0 done, 1 it failed or found something, 2 usage. An error is one
// line on stderr.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/exitcode"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/mountinfo"
)

// version is set by the linker; see the Makefile.
var version = ""

func main() {
	p := program{stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ(), runDir: admin.RunDir, journal: journalSocket, mountTable: mountinfo.Mounts}
	if helper := helperOf(os.Args[0]); helper != nil {
		os.Exit(helper(&p, os.Args[1:]))
	}
	p.takeStarter()
	err := p.run(context.Background(), os.Args[1:])
	p.report(err)
	os.Exit(exitStatus(err))
}

// report says why a command failed, if it has not said so itself.
func (p *program) report(err error) {
	var said *exitcode.ChildError
	if err == nil || errors.Is(err, errFound) || errors.As(err, &said) {
		return
	}
	fmt.Fprintln(newLossy(os.Stderr), "tierfs: "+human.OneLine(err)) // the end of the process must not wait for a reader of stderr
	p.tellStarter(human.OneLine(err))
}

// program has the environment of a command. Tests replace it.
type program struct {
	stdout, stderr io.Writer
	environ        []string
	args           []string // of the command line, with the command's name
	runDir         string
	journal        string   // the journal's socket
	starter        *os.File // to the command that started this process in the background; nil if there is none
	handedOver     bool     // set by --handed-over: see daemonCommand
	forMount8      bool     // mount(8) runs this process, and takes any failure to mean "not mounted"
	level          slog.LevelVar

	// mountTable lists the mounts among which an omitted mount point is chosen. If it is nil there
	// are none, so that a test never acts on the mount of another test.
	mountTable func() ([]mountinfo.Mount, error)
}

// run runs one command.
func (p *program) run(ctx context.Context, args []string) error {
	p.args = args
	root, started := p.commands()
	root.SetArgs(args)
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	err := root.ExecuteContext(ctx)
	if err != nil && !*started { // the command line is wrong
		return exitcode.Usage(err)
	}
	return err
}

// errFound is the result of a check that has found and printed something.
var errFound = errors.New("found a problem")

func exitStatus(err error) int {
	var u *exitcode.UsageError
	var c *config.Error
	var d *exitcode.ChildError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &d):
		return d.Status
	case errors.As(err, &u), errors.As(err, &c):
		return 2
	}
	return 1
}
