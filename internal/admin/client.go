package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/status"
)

// Client sends requests to the daemon of one mount. Its methods are safe for concurrent use.
type Client struct {
	socket  string
	http    *http.Client
	timeout time.Duration // limits each request that reports no progress
}

var (
	errOlderDaemon = errors.New("the running daemon is an older version that does not support this command; run `tierfs upgrade` first")
	errNoDaemon    = errors.New("no daemon answers; run `tierfs mount` again to replace the dead mount")
	errNotRoot     = errors.New("permission denied: only `tierfs status` works for other users; run this as root")
)

// ErrConnectionLost means that the daemon ended before it had completed a request, usually in a
// takeover. The request may have been carried out in part.
var ErrConnectionLost = errors.New("lost the connection to the daemon")

// responseTimeout is longer than a daemon may take to start: connections wait during a takeover.
const responseTimeout = 10 * time.Minute

// bounded returns a context that ends after the client's timeout. what describes the failure in the
// context's cause.
func (c *Client) bounded(ctx context.Context, what string) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("%s: %s within %v; see the daemon's log", c.socket, what, c.timeout))
}

// NewClient returns a client of a volume's daemon. It does not connect yet.
func NewClient(runDir, volume string) *Client {
	// A running daemon creates its socket again if the directory was cleaned up.
	return newClient(SocketPath(runDir, volume), responseTimeout, func(err error) bool {
		return errors.Is(err, unix.ENOENT)
	})
}

// newClient returns a client that keeps connecting for renewGrace while the error is transient.
func newClient(socket string, timeout time.Duration, transient func(error) bool) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		for deadline := time.Now().Add(renewGrace); ; {
			conn, err := d.DialContext(ctx, "unix", socket)
			if !transient(err) || time.Now().After(deadline) || ctx.Err() != nil {
				return conn, err
			}
			time.Sleep(renewInterval / 10)
		}
	}
	return &Client{socket: socket, timeout: timeout, http: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// isUnserved reports whether an error means that no process listens on a socket.
func isUnserved(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED)
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// Connect finds the daemon that serves path, and the path below its mount point.
func Connect(runDir, path string) (*Client, string, error) {
	m, relative, err := mountinfo.Find(path)
	if err != nil {
		return nil, "", err
	}
	return NewClient(runDir, m.Source), relative, nil
}

// stalePoll is the time between two requests for a status that is stale.
const stalePoll = 200 * time.Millisecond

// Status returns a status that is no older than the call, and so may wait for the daemon's disk.
// Unlike most other methods, it does not need root, but it fails if the status is restricted.
func (c *Client) Status(ctx context.Context, topics bool) (status.Status, error) {
	called := time.Now()
	waiting, cancel := c.bounded(ctx, "the daemon waits for I/O, and has not updated its status")
	defer cancel()

	for {
		s, err := c.LastStatus(ctx, topics)
		if s.Restricted {
			return status.Status{}, errNotRoot
		}
		if err != nil || s.StaleSeconds <= time.Since(called).Seconds() {
			return s, err
		}
		if !clock.Sleep(waiting, stalePoll) {
			return status.Status{}, context.Cause(waiting)
		}
	}
}

// LastStatus is like [Client.Status], but does not wait, so its result may be stale or restricted.
func (c *Client) LastStatus(ctx context.Context, topics bool) (status.Status, error) {
	argument := strconv.FormatBool(topics)
	s, err := statusRoute.call(ctx, c, argument)
	if errors.Is(err, errNotRoot) {
		return c.unprivilegedStatus(ctx, argument)
	}
	return s, err
}

// Segments lists the segments of a partition, given its path below the mount point.
func (c *Client) Segments(ctx context.Context, partition string) ([]Segment, error) {
	return segmentsRoute.call(ctx, c, partition)
}

// Pause pauses or resumes uploads, evictions and deletions.
func (c *Client) Pause(ctx context.Context, paused bool) error {
	route := resumeRoute
	if paused {
		route = pauseRoute
	}
	_, err := route.call(ctx, c, none{})
	return err
}

// UnmountResult says what has become of the volume after an unmount.
type UnmountResult struct {
	// Leaving is set if tiering was off for the whole volume.
	Leaving bool `json:"leaving,omitempty"`
	// Failure says why the volume is still in the store although no topic is tiered, and what to do.
	Failure string `json:"failure,omitempty"`
}

// Unmount unmounts the file system, and waits until the daemon and any tierfs supervisor process
// have exited.
func (c *Client) Unmount(ctx context.Context) (result UnmountResult, err error) {
	s, err := c.Status(ctx, false)
	if err != nil {
		return result, err
	}
	pids := []int{s.PID}
	if s.Supervisor.Kind == "process" {
		pids = append(pids, s.Supervisor.PID)
	}
	var ends []int
	for _, pid := range pids {
		pidfd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			return result, fmt.Errorf("watch the daemon, process %d: %w", pid, err)
		}
		defer unix.Close(pidfd)
		ends = append(ends, pidfd)
	}
	result, err = unmountRoute.call(ctx, c, none{})
	if err != nil {
		return result, err
	}
	ctx, cancel := c.bounded(ctx, "the mount is gone, but its daemon has not exited")
	defer cancel()
	for _, pidfd := range ends {
		if err := waitExit(ctx, pidfd); err != nil {
			return result, err
		}
	}
	return result, nil
}

// Upgrade asks the daemon to hand over the mount to another binary, and returns just before the
// handover. The status shows when the new binary is serving.
func (c *Client) Upgrade(ctx context.Context, request UpgradeRequest) error {
	return upgradeRoute.call(ctx, c, request)
}

// waitExit waits until the process of a pidfd has exited.
func waitExit(ctx context.Context, pidfd int) error {
	wake, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("eventfd: %w", err)
	}
	woken := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(woken)
		_, _ = unix.Write(wake, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an eventfd always accepts this
	})
	defer func() {
		if !stop() {
			<-woken
		}
		_ = unix.Close(wake)
	}()
	fds := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}, {Fd: int32(wake), Events: unix.POLLIN}}
	for {
		_, err := unix.Poll(fds, -1)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return fmt.Errorf("wait for the daemon to exit: %w", err)
		case fds[0].Revents != 0:
			return nil
		default:
			return context.Cause(ctx)
		}
	}
}

// onProgress returns a line handler that calls progress for each progress report.
func onProgress(progress func(Progress)) func(Line) {
	return func(l Line) {
		if l.Progress != nil {
			progress(*l.Progress)
		}
	}
}

// do sends a request and decodes the response into result.
func (c *Client) do(ctx context.Context, method, path string, request, result any) error {
	ctx, cancel := c.bounded(ctx, "the daemon has not responded")
	defer cancel()
	resp, err := c.send(ctx, method, path, request)
	if method == http.MethodGet && errors.Is(err, ErrConnectionLost) { // the next daemon responds
		resp, err = c.send(ctx, method, path, request)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(result); err != nil {
		return fmt.Errorf("%s: decode the daemon's response: %w", c.socket, err)
	}
	return nil
}

// send sends a request and returns the response, or the daemon's error.
func (c *Client) send(ctx context.Context, method, path string, request any) (*http.Response, error) {
	var body bytes.Buffer
	if hasBody(request) {
		if err := json.NewEncoder(&body).Encode(request); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://tierfs"+path, &body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	case isUnserved(err):
		return nil, fmt.Errorf("%s: %w", c.socket, errNoDaemon)
	case errors.Is(err, unix.EACCES) || errors.Is(err, unix.EPERM):
		return nil, fmt.Errorf("%s: %w", c.socket, errNotRoot)
	case isDialError(err):
		return nil, fmt.Errorf("%s: %w", c.socket, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w: %w", c.socket, ErrConnectionLost, err)
	case resp.StatusCode < 300:
		return resp, nil
	}
	defer resp.Body.Close()
	var e errorBody
	if resp.StatusCode == http.StatusBadRequest { // the reason is plain text
		reason, _ := io.ReadAll(resp.Body) // on failure, report only the status
		return nil, fmt.Errorf("%s: the daemon responded with %s: %s", c.socket, resp.Status, bytes.TrimSpace(reason))
	}
	switch err := json.NewDecoder(resp.Body).Decode(&e); {
	case err == nil && e.Error != "":
		return nil, statusError(resp.StatusCode, e.Error)
	case resp.StatusCode == http.StatusNotFound: // the daemon has no such route
		return nil, fmt.Errorf("%s: %w", c.socket, errOlderDaemon)
	}
	return nil, fmt.Errorf("%s: the daemon responded with %s", c.socket, resp.Status)
}

// RemoteError is an error that the daemon returned.
type RemoteError struct {
	Message string
	kind    error
}

func (e *RemoteError) Error() string { return e.Message }

// Unwrap returns ErrNotFound or ErrBusy if the error is of that kind, and nil otherwise.
func (e *RemoteError) Unwrap() error { return e.kind }

func statusError(status int, message string) error {
	e := &RemoteError{Message: message}
	switch status {
	case http.StatusNotFound:
		e.kind = ErrNotFound
	case http.StatusConflict:
		e.kind = ErrBusy
	}
	return e
}
