package child

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// Output collects a child's stdout or stderr. It writes every line to a file and wakes the callers
// of Await. It is safe for concurrent use.
type Output struct {
	mu   sync.Mutex
	file *os.File
	// writes is not one buffer, because copying a large buffer as it grows would block the child's
	// output for seconds. Kafka serves no request while its log blocks.
	writes  []string
	size    int
	changed chan struct{} // closed and replaced at each write
}

// NewOutput makes an Output that appends to the file at path.
func NewOutput(path string) (*Output, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	return &Output{file: file, changed: make(chan struct{})}, nil
}

var _ io.WriteCloser = (*Output)(nil)

// Write implements io.Writer for exec.Cmd.
func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writes = append(o.writes, string(p))
	o.size += len(p)
	close(o.changed)
	o.changed = make(chan struct{})
	return o.file.Write(p)
}

// Close closes the file. What was collected stays readable.
func (o *Output) Close() error { return o.file.Close() }

// Text is all that was printed so far.
func (o *Output) Text() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.textFrom(0)
}

// textFrom returns the output from a position on. The caller holds o.mu.
func (o *Output) textFrom(from int) string {
	i, start := len(o.writes), o.size
	for start > from {
		i--
		start -= len(o.writes[i])
	}
	return strings.Join(o.writes[i:], "")[from-start:]
}

// Tail is the last n lines of Text.
func (o *Output) Tail(n int) string {
	lines := strings.Split(strings.TrimRight(o.Text(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Len is the length of Text, to be given to Await as a starting point.
func (o *Output) Len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.size
}

// Await waits until text appears after position from. It returns an error if ctx is canceled or the
// process exits first.
func (o *Output) Await(ctx context.Context, p *Process, from int, text string) error {
	for {
		o.mu.Lock()
		found := strings.Contains(o.textFrom(from), text)
		from = max(from, o.size-len(text)) // avoids searching the same text again for each line
		changed := o.changed
		o.mu.Unlock()
		if found {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("process %d did not print %q: %w; its last lines:\n%s", p.PID(), text, context.Cause(ctx), o.Tail(20))
		case <-p.Done():
			if !strings.Contains(o.Text()[from:], text) {
				return fmt.Errorf("process %d ended (%v) before it printed %q; its last lines:\n%s", p.PID(), p.Err(), text, o.Tail(20))
			}
		}
	}
}
