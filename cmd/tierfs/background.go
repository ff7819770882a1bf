package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/exitcode"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/internal/storeconn"
)

// `tierfs mount --background` starts `tierfs mount` in a session of its own and waits at a pipe, the starter's, until that says that reads work, or why
// it failed. The new process passes its end of the pipe on to its daemon, as a descriptor that the holder keeps.

const (
	// starterVariable has the number of the pipe's descriptor.
	starterVariable = "MOUNT_STARTER_FD"
	// keptStarter is the name of the pipe among the kept descriptors. It is dropped when the mount serves.
	keptStarter = "starter"
	// starterReady is what the starter gets when reads work. Anything else is the reason of a failure.
	starterReady = "ready\n"
)

// mountInBackground runs `tierfs mount` with args, which must not have --background, and returns when reads work, or with the reason and the exit status
// of the failure. SIGTERM and Ctrl-C end the start.
func (p *program) mountInBackground(ctx context.Context, in config.Input, args []string) error {
	c, err := settings.Load(in)
	if err != nil {
		return err
	}
	if err := absoluteFiles(c); err != nil {
		return exitcode.Usage(err)
	}
	log, err := p.openBackgroundLog(c.Log.File)
	if err != nil {
		return err
	}
	defer log.Close()
	return interruptible(ctx, func(ctx context.Context) error {
		if err := p.startMount(ctx, args, log); err != nil {
			return err
		}
		fmt.Fprintf(p.stdout, "mounted %s with the store %s\n", orElse(c.Mount.Mountpoint, c.Mount.Source), storeconn.URL(c))
		p.warnIfUnreachable(ctx, orElse(c.Mount.Mountpoint, c.Mount.Source))
		return p.confirmOwnership(ctx, c)
	})
}

// warnIfUnreachable warns if a new mount already knows that its store is unreachable. It does not
// wait for the store, and a failed status request does not fail the mount.
func (p *program) warnIfUnreachable(ctx context.Context, point string) {
	client, _, err := admin.Connect(p.runDir, point)
	if err != nil {
		return
	}
	if s, err := client.Status(ctx, false); err == nil && !s.Store.Reachable && s.Store.Error != "" {
		p.warn("the store is unreachable: " + s.Store.Error + "; see `tierfs status`")
	}
}

// startMount starts `tierfs mount` with args and waits for what it says about its start.
func (p *program) startMount(ctx context.Context, args []string, log backgroundLog) error {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ours.Close()
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = "tierfs"
	cmd.Env = append(slices.Clone(p.environ), starterVariable+"=3")
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stdout, cmd.Stderr = log.File, log.File
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	// What a shell has left open here, such as a pipe whose reader waits for its end, is not for the mount.
	if err := unix.CloseRange(3, math.MaxInt32, unix.CLOSE_RANGE_CLOEXEC); err != nil {
		return fmt.Errorf("close_range: %w", err)
	}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return fmt.Errorf("start the mount: %w", err)
	}
	return p.awaitMount(ctx, cmd, ours, log)
}

// backgroundFlag is the flag of `tierfs mount` for mountInBackground.
const backgroundFlag = "background"

// withoutFlag returns a command line without a flag that takes no value.
func withoutFlag(args []string, name string) []string {
	end := slices.Index(args, "--") // what follows is no flag
	if end < 0 {
		end = len(args)
	}
	flags := slices.DeleteFunc(slices.Clone(args[:end]), func(arg string) bool {
		before, _, _ := strings.Cut(arg, "=")
		return before == "--"+name
	})
	return append(flags, args[end:]...)
}

// awaitMount reads what a mount in the background says about its start.
func (p *program) awaitMount(ctx context.Context, cmd *exec.Cmd, from io.Reader, log backgroundLog) error {
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(unix.SIGTERM) }) // it may have ended
	said, err := readStarter(from)
	if err == nil && said == starterReady && stop() {
		return cmd.Process.Release()
	}
	waitErr := cmd.Wait()
	if exit := (*exec.ExitError)(nil); waitErr != nil && !errors.As(waitErr, &exit) {
		return errors.Join(err, waitErr)
	}
	status := max(cmd.ProcessState.ExitCode(), 1)
	switch {
	case said == "" || said == starterReady:
		said = fmt.Sprintf("the mount process exited with status %d before it was ready; %s", status, log.hint)
		if ctx.Err() != nil {
			said = "stopped while starting"
		}
	case log.shared: // the reason stands there already
		return &exitcode.ChildError{Status: status}
	}
	fmt.Fprintln(p.stderr, "tierfs: "+said)
	return &exitcode.ChildError{Status: status}
}

// readStarter returns what was said until the mount serves, or until its last process has ended.
func readStarter(from io.Reader) (string, error) {
	var said bytes.Buffer
	part := make([]byte, 4096)
	for said.String() != starterReady {
		n, err := from.Read(part)
		said.Write(part[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}
	}
	return said.String(), nil
}

// absoluteFiles returns an error if a file in the settings has a relative path: a mount in the background does not stay in the directory in which it was started.
func absoluteFiles(c *config.Config) error {
	for path, value := range map[string]string{"store.ca_file": c.Store.CAFile, "store.gcs.credentials_file": c.Store.GCS.CredentialsFile} {
		if value != "" && !strings.HasPrefix(value, "/") {
			return &config.Error{Where: c.Origin(path).Where, Key: path, Value: value, Problem: "is not an absolute path", Remedy: "use a path that starts with /"}
		}
	}
	return nil
}

// takeStarter finds the pipe of a process that was started in the background, and removes it from the environment.
func (p *program) takeStarter() {
	for i, entry := range p.environ {
		value, ok := strings.CutPrefix(entry, starterVariable+"=")
		if !ok {
			continue
		}
		p.environ = slices.Delete(slices.Clone(p.environ), i, i+1)
		var st unix.Stat_t
		if fd, err := strconv.Atoi(value); err == nil && unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFIFO {
			unix.CloseOnExec(fd)
			p.starter = os.NewFile(uintptr(fd), keptStarter)
		}
		return
	}
}

// inheritStarter is takeStarter for a daemon.
func (p *program) inheritStarter(keep *holder.Keeper) {
	if fd, ok := keep.Take(keptStarter); ok {
		p.starter = os.NewFile(uintptr(fd), keptStarter)
	}
}

// tellStarter says something to the process that started this one in the background, if there is one. If it has gone, nobody waits.
func (p *program) tellStarter(what string) {
	if p.starter == nil {
		return
	}
	_, _ = io.WriteString(p.starter, what)
	_ = p.starter.Close()
	p.starter = nil
}

// releaseStarter says that reads work, and has the holder forget the pipe.
func (p *program) releaseStarter(keep *holder.Keeper) error {
	if p.starter == nil {
		return nil
	}
	p.tellStarter(starterReady)
	return keep.Drop(keptStarter)
}
