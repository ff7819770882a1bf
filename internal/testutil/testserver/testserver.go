// Package testserver runs the third-party servers that the store tests use. Each server is a
// separate process. `make setup` installs the programs under build/.
package testserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	stopTime = 10 * time.Second
)

// Program returns the path of a file in this module's build/ directory. If the file is missing, the
// error says how to install it.
func Program(name string) (string, error) {
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	path := filepath.Join(root, "build", name)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w: run `make setup`", err)
	}
	return path, nil
}

// ModuleRoot returns the nearest directory at or above the current one that contains a go.mod.
func ModuleRoot() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, serr := os.Stat(filepath.Join(dir, "go.mod")); serr == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			err = errors.New("not inside the module: no go.mod above the current directory")
		}
		dir = filepath.Dir(dir)
	}
	return "", err
}

// Process is a running server.
type Process struct {
	process *child.Process
	output  *child.Output
}

// Start starts a server and waits until it prints its address, which is the rest of the line that
// contains word. The server dies with this process, however this process ends. The caller must call
// Stop.
func Start(cmd *exec.Cmd, word string) (p *Process, address string, err error) {
	output, err := child.NewOutput(os.DevNull)
	if err != nil {
		return nil, "", err
	}
	cmd.Stdout, cmd.Stderr = output, output
	process, err := child.Start(cmd)
	if err != nil {
		return nil, "", errors.Join(err, output.Close())
	}
	p = &Process{process, output}
	if address, err = p.await(word); err != nil {
		return nil, "", errors.Join(fmt.Errorf("%s: %w", cmd.Path, err), p.Stop())
	}
	return p, address, nil
}

// await waits for a line that contains word, and returns the text after word.
func (p *Process) await(word string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout())
	defer cancel()
	if err := p.output.Await(ctx, p.process, 0, word); err != nil {
		return "", err
	}
	from := strings.Index(p.output.Text(), word) + len(word)
	if err := p.output.Await(ctx, p.process, from, "\n"); err != nil {
		return "", err
	}
	address, _, _ := strings.Cut(p.output.Text()[from:], "\n")
	return address, nil
}

// Stop sends SIGTERM to the server, kills it if necessary, and waits for it to exit.
func (p *Process) Stop() error {
	err := p.process.Stop(stopTime)
	return errors.Join(err, p.process.Err(), p.output.Close())
}
