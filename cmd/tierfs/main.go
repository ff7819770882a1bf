// Command tierfs mounts a log broker's data directory with tiered storage, and inspects and
// controls the mounts of this machine.
//
// This package only parses flags, makes the call, and chooses the exit status. Each command is in a
// file cmd_NAME.go, whose function NAMECommand builds it. Package report prints all results that are
// longer than a line. `tierfs mount` runs package process. The other commands send requests to a daemon
// over its control socket (packages admin and ctl), or work directly on a backing directory or a store
// (internal/recovery and internal/catalog).
//
// The exit status is 0 on success, 1 if the command failed or found a problem, and 2 for a usage
// error. An error is printed as one line on stderr.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/logging"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// version is set by the linker; see the Makefile.
var version = ""

func main() {
	// Libraries such as that for Kerberos can use no other resolver than the default.
	net.DefaultResolver = transport.Resolver()

	p := program{stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ(), runDir: admin.RunDir, mountTable: mountinfo.Mounts}
	if helper := helperOf(os.Args[0]); helper != nil {
		os.Exit(helper(&p, os.Args[1:]))
	}
	p.environ = p.starter.TakeFromEnv(p.environ)
	err := p.run(context.Background(), os.Args[1:])
	p.printError(err)
	os.Exit(exitStatus(err))
}

// printError prints the error of a failed command, unless the command has already printed it.
func (p *program) printError(err error) {
	var childErr *human.ChildError
	if err == nil || errors.Is(err, errFound) || errors.As(err, &childErr) {
		return
	}
	// A stalled reader of stderr must not delay the exit.
	fmt.Fprintln(logging.NonBlocking(os.Stderr), "tierfs: "+human.OneLine(err))
	p.starter.Report(human.OneLine(err))
}

// program has the environment of a command. Tests replace it.
type program struct {
	stdout, stderr io.Writer
	environ        []string
	args           []string // the command line, starting with the subcommand
	runDir         string
	starter        process.Starter
	forMount8      bool         // mount(8) runs this process, and takes any failure to mean "not mounted"
	advice         human.Advice // set when the settings are loaded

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
	cmd, err := root.ExecuteContextC(ctx)
	err = p.advice.CompleteError(withAlternatives(cmd, err))
	if err != nil && !*started { // the command line is wrong
		return human.Usage(err)
	}
	return err
}

// errFound is returned by a command that has found a problem and has already printed it.
var errFound = errors.New("found a problem")

func exitStatus(err error) int {
	var u *human.UsageError
	var c *config.Error
	var d *human.ChildError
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

// warn prints a warning that does not change the exit status.
func (p *program) warn(message string) {
	fmt.Fprintln(p.stderr, "tierfs: warning: "+human.WithoutControls(p.advice.Complete(message)))
}
