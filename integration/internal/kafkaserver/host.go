package kafkaserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// host is a JVM (driver/Host.java) that runs brokers one after the other, each through Kafka's own
// main method. Every startup after the first takes a seventh of the work. A broker never gets the
// same host twice, so that it has a different process after each restart.
type host struct {
	process *child.Process
	in      io.Writer
	out     *relay
	heap    string
	served  map[*Broker]bool
}

// hostFree is the line that a host prints after its broker has stopped and all of the broker's
// output is written.
const hostFree = "The host of this broker is free"

// relay passes on what a host prints to the log of the broker that it runs.
type relay struct {
	mu sync.Mutex
	to io.Writer
}

func (r *relay) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.to.Write(p)
}

func (r *relay) set(to io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to = to
}

func startHost(install Install, dir, heap string) (*host, error) {
	cmd := install.java("INFO", install.quick(heap), "tierfs.driver.Host")
	h := &host{out: &relay{to: io.Discard}, heap: heap, served: map[*Broker]bool{}}
	cmd.Dir = dir
	cmd.Stdout = h.out
	cmd.Stderr = h.out
	var err error
	h.in, err = cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	h.process, err = child.Start(cmd)
	return h, err
}

// run starts a broker without waiting for it.
func (h *host) run(b *Broker) error {
	h.served[b] = true
	h.out.set(b.output)
	_, err := fmt.Fprintln(h.in, b.properties)
	return err
}

// stop shuts the broker down and reports whether the host can be reused. It cannot if the process
// has exited or still has one of the broker's files open.
func (h *host) stop(b *Broker) (free bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout())
	defer cancel()
	from := b.output.Len()
	_, err = fmt.Fprintln(h.in)
	if err == nil {
		err = b.output.Await(ctx, h.process, from, hostFree)
	}
	switch {
	case ctx.Err() != nil:
		return false, errors.Join(fmt.Errorf("broker in process %d: %w", h.process.PID(), child.ErrStillRunning), h.process.Kill())
	case err != nil: // it ended by itself
		<-h.process.Done()
		return false, nil
	}
	h.out.set(io.Discard)
	return h.hasNothingOpen(b.dirs), nil
}

// hasNothingOpen reports whether the process has no file below the directories open or mapped.
func (h *host) hasNothingOpen(dirs []string) bool {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", h.process.PID()))
	for _, dir := range dirs {
		open, openErr := child.OpenFiles(h.process.PID(), dir)
		if err != nil || openErr != nil || len(open) > 0 || strings.Contains(string(maps), dir+"/") {
			return false
		}
	}
	return true
}

// end ends the process.
func (h *host) end() error { return h.process.Stop(wait.Timeout()) }
