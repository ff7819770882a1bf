// Package pagecache acts on the page cache of the daemon's own mount: it syncs and writes files, and makes
// Kafka read past that cache. A helper process makes these system calls, because a daemon that
// waits for its own mount cannot be killed. The helper has no descriptor of the daemon.
package pagecache

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Command is the argument with which this program must call [Serve].
const Command = "flusher"

// pausePoll is how often Pause stops the helper until no request is running.
const pausePoll = 50 * time.Millisecond

// Flusher starts the helper process on demand, and restarts it when it is stuck or dead. Methods
// are safe for concurrent use; one request runs at a time.
type Flusher struct {
	mountpoint string
	environ    []string

	inUse chan struct{} // has one element while a request runs, and between Pause and Resume

	mu        sync.Mutex // guards the process
	cmd       *exec.Cmd
	stdin     io.WriteCloser
	stdout    io.Closer
	responses *bufio.Reader
}

// New returns a flusher whose helper has the environment environ. The caller must close it.
func New(mountpoint string, environ []string) *Flusher {
	return &Flusher{mountpoint: mountpoint, environ: environ, inUse: make(chan struct{}, 1)}
}

// Close kills the helper.
func (f *Flusher) Close() error {
	f.stop()
	return nil
}

// Flush returns when all pages of a file that were dirty at the time of the call are in its backing
// file, and the backing file is synced. path is relative to the mount point.
func (f *Flusher) Flush(ctx context.Context, path string, inode uint64) error {
	if _, err := f.run(ctx, request{Sync: &syncFile{Mountpoint: []byte(f.mountpoint), Path: []byte(path), Inode: inode}}); err != nil {
		return fmt.Errorf("flush %s: %w", path, err)
	}
	return nil
}

// WriteBack makes the kernel write back the dirty pages of a file. Unlike Flush, it does not sync the
// backing file, and so does not block the file's writers for that time. On some kernels the pages may
// reach the backing file only after WriteBack has returned.
func (f *Flusher) WriteBack(ctx context.Context, path string, inode uint64) error {
	file := &syncFile{Mountpoint: []byte(f.mountpoint), Path: []byte(path), Inode: inode, OnlyWriteBack: true}
	if _, err := f.run(ctx, request{Sync: file}); err != nil {
		return fmt.Errorf("write back %s: %w", path, err)
	}
	return nil
}

// Resize truncates or extends a file to a positive size, and then flushes it.
func (f *Flusher) Resize(ctx context.Context, path string, inode uint64, size int64) error {
	file := &syncFile{Mountpoint: []byte(f.mountpoint), Path: []byte(path), Inode: inode, Size: size}
	if _, err := f.run(ctx, request{Sync: file}); err != nil {
		return fmt.Errorf("resize %s: %w", path, err)
	}
	return nil
}

// WriteFile gives a file its content, unless that is nil. It creates a missing file with the owner and the
// mode of like.
func (f *Flusher) WriteFile(ctx context.Context, path string, content []byte, like *unix.Stat_t) error {
	file := &writeFile{Mountpoint: []byte(f.mountpoint), Path: []byte(path), Content: content, UID: like.Uid, GID: like.Gid, Mode: like.Mode}
	if _, err := f.run(ctx, request{Write: file}); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// run has the helper carry out one request.
func (f *Flusher) run(ctx context.Context, r request) (response, error) {
	select {
	case f.inUse <- struct{}{}:
	case <-ctx.Done():
		return response{}, ctx.Err()
	}
	defer func() { <-f.inUse }()
	if err := f.start(); err != nil {
		return response{}, err
	}

	var result response
	done := make(chan error, 1)
	go func() { done <- f.exchange(r, &result) }()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		f.stop() // ends exchange
		<-done
		return response{}, ctx.Err()
	}
}

// Pause ends the running request and blocks new requests until Resume. An open file would make an
// unmount fail, and after an upgrade the new daemon would not reap the old daemon's helper.
func (f *Flusher) Pause() {
	for {
		f.stop()
		select {
		case f.inUse <- struct{}{}:
			f.stop()
			return
		case <-time.After(pausePoll):
		}
	}
}

// Resume ends a Pause.
func (f *Flusher) Resume() { <-f.inUse }

func (f *Flusher) start() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cmd != nil {
		return nil
	}
	cmd := exec.Command("/proc/self/exe", Command)
	cmd.Args[0] = os.Args[0]
	cmd.Env = f.environ
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	f.cmd = cmd
	f.stdin = stdin
	f.stdout = stdout
	f.responses = bufio.NewReader(stdout)
	return nil
}

// exchange sends a request and reads its response.
func (f *Flusher) exchange(r request, result *response) error {
	line, err := json.Marshal(r)
	if err == nil {
		_, err = f.stdin.Write(append(line, '\n'))
	}
	if err == nil {
		line, err = f.responses.ReadBytes('\n')
	}
	if err == nil {
		err = json.Unmarshal(line, result)
	}
	if err != nil {
		f.stop()
		return fmt.Errorf("flusher process: %w", err)
	}
	if result.Error != "" {
		return errors.New(result.Error)
	}
	return nil
}

// stop kills the helper. It does not wait for its end, because the helper may be waiting in the
// kernel for a response of this daemon, or for a disk.
func (f *Flusher) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cmd == nil {
		return
	}
	_ = f.cmd.Process.Kill()
	_ = f.stdin.Close()
	_ = f.stdout.Close() // ends exchange
	go f.cmd.Wait()      // so that no zombie is left
	f.cmd = nil
}
