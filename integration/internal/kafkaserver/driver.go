package kafkaserver

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// clusterID is any id in the form that StorageTool wants: 16 bytes in URL-safe base64.
const clusterID = "dGllcmZzLXRpZXJmcy0wMQ"

// ErrClient is wrapped by the errors that the client reports, such as a record that differs from
// the one produced, a timeout or an unknown topic.
var ErrClient = errors.New("kafka client")

// Driver is a Kafka client in a JVM of its own, for one test at a time. It knows every record that
// it produced. Its methods may be called in parallel.
type Driver struct {
	process *child.Process
	log     *child.Output
	readers sync.WaitGroup

	mu      sync.Mutex // guards what follows
	in      io.WriteCloser
	last    int
	waiting map[string]*Call
	broken  error
}

// Call is a request in flight.
type Call struct {
	driver *Driver
	id     string
	done   chan struct{}
	reply  Reply
	err    error
}

// Reply contains the values of a response.
type Reply map[string]string

// Int returns a value as a number, or 0 if it is missing or not a number.
func (r Reply) Int(key string) int64 {
	n, err := strconv.ParseInt(r[key], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// Duration is a value that was given in milliseconds.
func (r Reply) Duration(key string) time.Duration {
	return time.Duration(r.Int(key)) * time.Millisecond
}

// LargeHeap fits 20 consumers with fetches of 50 MiB.
const LargeHeap = "3g"

// StartDriver starts a client whose log goes to dir/driver.log. A measuredHeap such as "3g" selects
// production JVM flags instead of those for a quick startup.
func StartDriver(install Install, dir, measuredHeap string) (*Driver, error) {
	log, err := child.NewOutput(filepath.Join(dir, "driver.log"))
	if err != nil {
		return nil, err
	}
	flags := install.quick("1g")
	if measuredHeap != "" {
		flags = steady(measuredHeap)
	}
	cmd := install.java("WARN", flags, "tierfs.driver.Driver")
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	responses, w := io.Pipe()
	cmd.Stdout = w
	process, err := child.Start(cmd)
	if err != nil {
		return nil, err
	}
	d := &Driver{process: process, log: log, in: in, waiting: map[string]*Call{}}
	d.readers.Go(func() {
		<-process.Done()
		w.Close() // never fails
	})
	d.readers.Go(func() { d.read(responses) })
	return d, nil
}

// PID is the process id of the client.
func (d *Driver) PID() int { return d.process.PID() }

// Yield gives the client the lowest CPU priority, as if it ran on another machine than the broker.
func (d *Driver) Yield() error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", d.process.PID()))
	for _, thread := range threads { // later threads inherit the priority
		tid, _ := strconv.Atoi(thread.Name())
		if e := unix.Setpriority(unix.PRIO_PROCESS, tid, 19); e != unix.ESRCH {
			err = errors.Join(err, e)
		}
	}
	return err
}

// read passes each response to its call, and fails the remaining calls when the client exits.
func (d *Driver) read(responses io.Reader) {
	for lines := bufio.NewScanner(responses); lines.Scan(); {
		id, rest, _ := strings.Cut(lines.Text(), " ")
		d.mu.Lock()
		call := d.waiting[id]
		delete(d.waiting, id)
		d.mu.Unlock()
		if call != nil {
			call.finish(rest)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.broken = fmt.Errorf("%w: its process has ended; last lines:\n%s", ErrClient, d.log.Tail(20))
	for _, call := range d.waiting {
		call.err = d.broken
		close(call.done)
	}
	clear(d.waiting)
}

func (c *Call) finish(response string) {
	status, rest, _ := strings.Cut(response, " ")
	if status == "ok" {
		c.reply = Reply{}
		for word := range strings.FieldsSeq(rest) {
			key, value, _ := strings.Cut(word, "=")
			c.reply[key] = value
		}
	} else {
		c.err = fmt.Errorf("%w: %s", ErrClient, rest)
	}
	close(c.done)
}

// Go sends a request; args are key=value words without spaces.
func (d *Driver) Go(verb string, args ...string) *Call {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last++
	call := &Call{driver: d, id: strconv.Itoa(d.last), done: make(chan struct{})}
	err := d.broken
	if err == nil {
		_, err = fmt.Fprintln(d.in, call.id, verb, strings.Join(args, " "))
	}
	if err != nil {
		call.err = err
		close(call.done)
		return call
	}
	d.waiting[call.id] = call
	return call
}

// Do sends a request and waits for its response.
func (d *Driver) Do(ctx context.Context, verb string, args ...string) (Reply, error) {
	reply, err := d.Go(verb, args...).Wait(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", verb, strings.Join(args, " "), err)
	}
	return reply, nil
}

// Format formats the broker's directories by Kafka's own StorageTool. Formatted ones stay as they are.
func (d *Driver) Format(ctx context.Context, b *Broker) error {
	if b.install.zooKeeper { // the broker formats its directories itself
		return nil
	}
	id := cmp.Or(b.config.ClusterID, clusterID)
	if b.install.noDriver {
		_, err := b.install.Tool(ctx, "kafka.tools.StorageTool", "format", "--config", b.properties, "--cluster-id", id, "--ignore-formatted")
		return err
	}
	_, err := d.Do(ctx, "format", "config="+b.properties, "cluster="+id)
	return err
}

// Ended reports whether Wait would return at once.
func (c *Call) Ended() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Wait waits for the response. ctx limits only the wait, not the request.
func (c *Call) Wait(ctx context.Context) (Reply, error) {
	select {
	case <-c.done:
		return c.reply, c.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Acked waits until the running produce request has n acknowledged records.
func (c *Call) Acked(ctx context.Context, n int64) error {
	_, err := c.driver.Do(ctx, "await", "id="+c.id, fmt.Sprintf("acked=%d", n))
	return err
}

// Progress returns the number of acknowledged records of the running produce request.
func (c *Call) Progress(ctx context.Context) (int64, error) {
	now, err := c.driver.Do(ctx, "await", "id="+c.id, "acked=0")
	return now.Int("acked"), err
}

// More waits until the running produce request has n more acknowledged records than now.
func (c *Call) More(ctx context.Context, n int64) error {
	now, err := c.Progress(ctx)
	if err != nil {
		return err
	}
	return c.Acked(ctx, now+n)
}

// Stop tells the running produce request to finish, and waits for its response.
func (c *Call) Stop(ctx context.Context) (Reply, error) {
	if _, err := c.driver.Do(ctx, "stop", "id="+c.id); err != nil {
		return nil, err
	}
	return c.Wait(ctx)
}

// idle reports whether the client is running and has no request in flight.
func (d *Driver) idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.broken == nil && len(d.waiting) == 0
}

// Close ends the client and waits for it.
func (d *Driver) Close() error {
	d.mu.Lock()
	err := d.in.Close()
	d.mu.Unlock()
	err = errors.Join(err, d.process.Stop(10*time.Second))
	d.readers.Wait()
	return errors.Join(err, d.log.Close())
}
