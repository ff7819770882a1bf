package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// Requests to a load, one a line; each gets one loadReply as a line of JSON.
const (
	requestReady = "ready" // the first one: everything is looked up and open
	// requestPauses returns the longest calls since the previous request. The reply waits until every
	// thread has completed a call that began after the request.
	requestPauses = "pauses"
	requestRest   = "rest"   // pauses both threads between calls
	requestWork   = "work"   // resumes both threads
	requestVerify = "verify" // reads back the appended data while paused
)

// loadReply is a reply. Times are in nanoseconds.
type loadReply struct {
	Known, Open int // of ready
	Reads       int // calls, of pauses

	Read, Append, Sync time.Duration // the longest of each, of pauses
	Appended           int64         // bytes so far, of verify
}

// reader and writer are how long the threads waited at most, in milliseconds.
func (r loadReply) reader() float64 { return milliseconds(r.Read) }
func (r loadReply) writer() float64 { return milliseconds(max(r.Append, r.Sync)) }

func milliseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e6 }

// serve serves requests until there are no more.
func (l *load) serve(from io.Reader, to io.Writer) error {
	replies := json.NewEncoder(to)
	lines := bufio.NewScanner(from)
	for lines.Scan() {
		var r loadReply
		switch lines.Text() {
		case requestReady:
			r.Known, r.Open = l.known, len(l.open)
		case requestPauses:
			r.Read, r.Reads = l.reads.take()
			r.Append, _ = l.appends.take()
			if l.syncs {
				r.Sync, _ = l.fsyncs.take()
			}
		case requestRest:
			l.gate.Lock()
		case requestWork:
			l.gate.Unlock()
		case requestVerify:
			if err := l.verify(); err != nil {
				return err
			}
			r.Appended = l.appended
		default:
			return fmt.Errorf("unknown request %q", lines.Text())
		}
		if err := replies.Encode(r); err != nil {
			return err
		}
	}
	return lines.Err()
}

// loader is the other side of a load. Not safe for use by several goroutines.
type loader struct {
	process  *child.Process
	requests *os.File
	from     *os.File
	replies  chan loadReply // closed when there are no more
}

// startLoad starts a load with these flags.
func startLoad(flags ...string) (*loader, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	from, stdout, err := os.Pipe()
	if err != nil {
		return nil, joined(err, requests.Close())
	}
	defer stdout.Close()
	cmd := exec.Command(self, append([]string{"load"}, flags...)...)
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = os.Stderr
	process, err := child.Start(cmd)
	if err != nil {
		return nil, errors.Join(err, requests.Close(), from.Close())
	}
	l := &loader{process: process, requests: requests, from: from, replies: make(chan loadReply, 1)}
	go func() {
		defer close(l.replies)
		for replies := json.NewDecoder(from); ; {
			var r loadReply
			if replies.Decode(&r) != nil {
				return
			}
			l.replies <- r // never blocks, because there is one request at a time
		}
	}()
	return l, nil
}

// request sends a request and waits for its reply. After an error nothing more can be asked.
func (l *loader) request(ctx context.Context, request string) (loadReply, error) {
	if _, err := fmt.Fprintln(l.requests, request); err != nil {
		return loadReply{}, fmt.Errorf("load: %w", err)
	}
	select {
	case r, ok := <-l.replies:
		if !ok {
			return r, fmt.Errorf("the load ended instead of a reply to %q", request)
		}
		return r, nil
	case <-ctx.Done():
		return loadReply{}, fmt.Errorf("load: no reply to %q: %w", request, context.Cause(ctx))
	}
}

// loadExitTimeout is how long a load may take to exit. A load that is blocked on an unresponsive mount
// cannot even be killed.
const loadExitTimeout = 10 * time.Second

// end stops the load, and returns an error if it does not exit.
func (l *loader) end() error {
	err := l.requests.Close()
	for _, force := range []bool{false, true} {
		if force {
			err = errors.Join(err, errors.New("the load had to be killed"), l.process.Signal(os.Kill))
		}
		select {
		case <-l.process.Done():
			return errors.Join(err, l.process.Err(), l.from.Close())
		case <-time.After(loadExitTimeout):
		}
	}
	return errors.Join(err, errors.New("the load does not end: it waits for the mount"), l.from.Close())
}
