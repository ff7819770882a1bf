package kafkasim

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// Options describe a [Broker].
type Options struct {
	Dir string
	// TopicIDs has the topic id of each partition that is assigned to the broker. The broker creates
	// those that it lacks.
	TopicIDs map[string]string
	// Interval is replica.high.watermark.checkpoint.interval.ms. file.delete.delay.ms is half of it.
	Interval time.Duration
}

// A Halt is the error with which a broker has ended, or has refused to start.
type Halt struct {
	Message    string
	Path       string // the file that the message blames; empty if another start may succeed
	Permission bool   // the broker may not access that file
}

func (h *Halt) Error() string { return h.Message }

// Log describes a partition's log as the broker has it in memory.
type Log struct {
	Start, End uint64
	Segments   []uint64 // base offsets
}

// Broker is a running broker. It is not safe for concurrent use. Every method returns a [*Halt] if
// the broker has halted.
type Broker struct {
	Logs map[string]Log // by partition, as of the last call

	exchange func(request) (reply, error)
	kill     func() error
}

// request is an operation of a broker. Each type of request is in requests.go.
type request interface{ apply(*logDir) error }

type reply struct {
	Logs map[string]Log
	Data []byte
	Halt *Halt
}

// StartOn starts a broker in this process, and returns when it has loaded its logs.
func StartOn(files vfs.FS, o Options) (*Broker, error) { return start(run(files, o), o) }

func start(b *Broker, o Options) (*Broker, error) {
	if err := b.do(startRequest{o.TopicIDs}); err != nil {
		return nil, errors.Join(err, b.Kill())
	}
	return b, nil
}

// run starts the goroutine of a broker that has not loaded its logs yet.
func run(files vfs.FS, o Options) *Broker {
	open := &openFiles{FS: files}
	d := &logDir{files: vfs.Files{FS: open}, root: o.Dir, interval: o.Interval, logs: map[string]*log{}}
	requests, replies := make(chan request), make(chan reply)

	var running sync.WaitGroup
	running.Go(func() { d.serve(requests, replies) })
	return &Broker{
		exchange: func(r request) (reply, error) {
			requests <- r
			return <-replies, nil
		},
		kill: sync.OnceValue(func() error {
			close(requests)
			running.Wait()
			return open.closeAll()
		}),
	}
}

// serve handles the requests, and runs the periodic tasks between them.
func (d *logDir) serve(requests <-chan request, replies chan<- reply) {
	for due := time.Now().Add(d.interval); ; {
		// A select would choose at random between a request and the timer of the same instant.
		if !time.Now().Before(due) {
			d.runPeriodicTasks()
			due = time.Now().Add(d.interval)
		}

		select {
		case r, ok := <-requests:
			if !ok {
				return
			}
			replies <- d.handle(r)
		case <-time.After(time.Until(due)):
		}
	}
}

func (d *logDir) handle(r request) reply {
	d.data = nil
	if d.failure == nil {
		d.failure = r.apply(d)
	}

	rep := reply{Logs: map[string]Log{}, Data: d.data, Halt: haltOf(d.failure)}
	for name, l := range d.logs {
		rep.Logs[name] = l.describe()
	}
	return rep
}

// Kill ends the broker like SIGKILL, unless it has ended already.
func (b *Broker) Kill() error { return b.kill() }

func (b *Broker) do(r request) error {
	_, err := b.call(r)
	return err
}

func (b *Broker) call(r request) ([]byte, error) {
	rep, err := b.exchange(r)
	if err != nil {
		return nil, err
	}
	b.Logs = rep.Logs
	if rep.Halt != nil {
		return nil, rep.Halt
	}
	return rep.Data, nil
}

func haltOf(err error) *Halt {
	if err == nil {
		return nil
	}
	h := &Halt{Message: err.Error(), Permission: errors.Is(err, fs.ErrPermission)}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		h.Path = e.Path
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		h.Path = e.New
	}
	return h
}

// malformed is the error for a file whose content Kafka rejects.
func malformed(path string) error {
	return &fs.PathError{Op: "parse", Path: path, Err: errors.New("malformed content")}
}

// openFiles remembers the files that a broker has opened, because the end of its process closes them.
type openFiles struct {
	vfs.FS
	opened []vfs.File
}

func (o *openFiles) OpenFile(path string, flag int) (vfs.File, error) {
	f, err := o.FS.OpenFile(path, flag)
	if err == nil {
		o.opened = append(o.opened, f)
	}
	return f, err
}

func (o *openFiles) closeAll() error {
	var errs []error
	for _, f := range o.opened {
		if err := f.Close(); !errors.Is(err, os.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
