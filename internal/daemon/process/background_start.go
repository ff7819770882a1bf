package process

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
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/logging"
)

// checkPaths returns an error if the settings name a file by a relative path, because a
// background mount changes its working directory.
func checkPaths(c *config.Config) error {
	files := map[string]string{"store.ca_file": c.Store.CAFile, "store.gcs.credentials_file": c.Store.GCS.CredentialsFile}
	for path, value := range files {
		if value != "" && !strings.HasPrefix(value, "/") {
			return &config.Error{Where: c.Origin(path).Where, Key: path, Value: value, Problem: "is not an absolute path", Remedy: "use a path that starts with /"}
		}
	}
	return nil
}

// startInBackground runs this binary with args, and returns when the mount serves reads. If the mount fails,
// Start prints the reason to stderr and returns an [human.ChildError]. Cancelling ctx stops the
// startup.
func startInBackground(ctx context.Context, args, environ []string, log logging.Destination, stderr io.Writer) error {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ours.Close()
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = "tierfs"
	cmd.Env = append(slices.Clone(environ), starterVariable+"=3")
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stdout, cmd.Stderr = log.File, log.File
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	// The mount must not inherit descriptors that the shell has left open, such as a pipe whose
	// reader waits for EOF.
	if err := unix.CloseRange(3, math.MaxInt32, unix.CLOSE_RANGE_CLOEXEC); err != nil {
		return fmt.Errorf("close_range: %w", err)
	}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return fmt.Errorf("start the mount: %w", err)
	}
	return awaitMount(ctx, cmd, ours, log, stderr)
}

// awaitMount waits for a background mount to report the outcome of its startup.
func awaitMount(ctx context.Context, cmd *exec.Cmd, from io.Reader, log logging.Destination, stderr io.Writer) error {
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(unix.SIGTERM) }) // it may have exited
	text, err := readStarter(from)
	if err == nil && text == starterReady && stop() {
		return cmd.Process.Release()
	}
	waitErr := cmd.Wait()
	if exit := (*exec.ExitError)(nil); waitErr != nil && !errors.As(waitErr, &exit) {
		return errors.Join(err, waitErr)
	}
	status := max(cmd.ProcessState.ExitCode(), 1)
	switch {
	case text == "" || text == starterReady:
		text = fmt.Sprintf("the mount process exited with status %d before it was ready; %s", status, log.Hint)
		if ctx.Err() != nil {
			text = "stopped while starting"
		}
	case log.Shared: // the reason is already in the shared log
		return &human.ChildError{Status: status}
	}
	fmt.Fprintln(stderr, "tierfs: "+text)
	return &human.ChildError{Status: status}
}

// readStarter reads from the pipe until the mount is ready or its last process has exited, and
// returns the text.
func readStarter(from io.Reader) (string, error) {
	var text bytes.Buffer
	part := make([]byte, 4096)
	for text.String() != starterReady {
		n, err := from.Read(part)
		text.Write(part[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}
	}
	return text.String(), nil
}
