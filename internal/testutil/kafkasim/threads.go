package kafkasim

import (
	"archive/zip"
	"cmp"
	"errors"
	"net/rpc"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// dataPlaneName and schedulerName are the names of Kafka's threads, as the kernel truncates them.
	dataPlaneName = "data-plane-kafk"
	schedulerName = "kafka-scheduler"
	// readSize is the size of Kafka's buffers for a TLS send and for a check.
	readSize = 32 << 10
)

// threads is the process of a [FetchServer]. Its exported methods are the remote procedures.
type threads struct {
	kafka45  bool
	jar      *os.File
	segments map[string]*os.File // by path; constant after Open

	sends              chan *transfer
	handler, scheduler chan func()

	mu    sync.Mutex // guards state
	state FetchState
}

func serveFetches() error {
	t := &threads{segments: map[string]*os.File{}, sends: make(chan *transfer), handler: make(chan func()), scheduler: make(chan func())}
	server := rpc.NewServer()
	if err := server.RegisterName("threads", t); err != nil {
		return err
	}
	server.ServeConn(pipes{os.Stdin, os.Stdout})
	return nil
}

// Open opens the jar and then the segments, and starts the threads.
func (t *threads) Open(o FetchOptions, _ *bool) (err error) {
	t.kafka45 = o.Kafka45
	t.jar, err = writeJar(o)
	if err != nil {
		return err
	}
	for _, path := range o.Segments {
		fd, err := unix.Open(path, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return &os.PathError{Op: "open", Path: path, Err: err}
		}
		t.segments[path] = os.NewFile(uintptr(fd), path)
	}
	selector, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	return errors.Join(
		startThread(dataPlaneName, func() { t.serveConnections(selector) }),
		startThread(dataPlaneName, func() { runAll(t.handler) }),
		startThread(schedulerName, func() { runAll(t.scheduler) }),
	)
}

// writeJar returns an open jar with the names of the classes by which tierfs recognizes a Kafka.
func writeJar(o FetchOptions) (*os.File, error) {
	classes := []string{"SslTransportLayer"}
	if o.Kafka45 {
		classes = append(classes, "FileReadException")
	}
	jar, err := os.Create(filepath.Join(o.Dir, "kafka-clients.jar"))
	if err != nil {
		return nil, err
	}
	archive := zip.NewWriter(jar)
	for _, class := range classes {
		if _, err := archive.Create("org/apache/kafka/common/network/" + class + ".class"); err != nil {
			return nil, errors.Join(err, jar.Close())
		}
	}
	return jar, archive.Close()
}

// startThread runs a function on a thread of its own that has a name.
func startThread(name string, run func()) error {
	named := make(chan error)
	go func() {
		runtime.LockOSThread()
		named <- os.WriteFile("/proc/thread-self/comm", []byte(name), 0)
		run()
	}()
	return <-named
}

func runAll(tasks <-chan func()) {
	for task := range tasks {
		task()
	}
}

// runOn runs a task on a thread, and waits for it.
func runOn(thread chan<- func(), task func()) {
	done := make(chan struct{})
	thread <- func() {
		defer close(done)
		task()
	}
	<-done
}

func (t *threads) descriptor(path string) int { return int(t.segments[path].Fd()) }

func (t *threads) update(change func(*FetchState)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.state)
}

// halt records the first reason for which Kafka would have halted.
func (t *threads) halt(reason string) {
	t.update(func(s *FetchState) { s.Halt = cmp.Or(s.Halt, reason) })
}

// State implements [FetchServer.State].
func (t *threads) State(_ bool, state *FetchState) error {
	t.update(func(s *FetchState) { *state = *s })
	return nil
}

// ReadsDirectly implements [FetchServer.ReadsDirectly].
func (t *threads) ReadsDirectly(path string, direct *bool) error {
	flags, err := unix.FcntlInt(uintptr(t.descriptor(path)), unix.F_GETFL, 0)
	*direct = flags&unix.O_DIRECT != 0
	return err
}

// Lookup implements [FetchServer.Lookup].
func (t *threads) Lookup(header Region, r *Result) error {
	buffer := make([]byte, readSize)
	runOn(t.handler, func() {
		for int64(len(r.Data)) < header.Size && r.Failure == "" {
			r.note("pread", t.readNext(header, buffer, r))
		}
	})
	return nil
}

// Check implements [FetchServer.Check].
func (t *threads) Check(region Region, r *Result) error {
	runOn(t.scheduler, func() { *r = t.check(region) })
	return nil
}

func (t *threads) check(region Region) (r Result) {
	buffer := make([]byte, readSize)
	for int64(len(r.Data)) < region.Size && r.Failure == "" && r.Delays == 0 {
		r.note("pread", t.readNext(region, buffer, &r))
	}
	if r.Failure != "" {
		t.halt("the scheduler's " + r.Failure)
	}
	return r
}

// errEndOfFile is the error for a read that returns nothing inside a region.
var errEndOfFile = errors.New("unexpected end of file")

// readNext appends the next part of a region to the result, with one pread(2).
func (t *threads) readNext(region Region, buffer []byte, r *Result) error {
	done := int64(len(r.Data))
	buffer = buffer[:min(readSize, region.Size-done)]
	n, err := unix.Pread(t.descriptor(region.Path), buffer, region.Offset+done)
	if err != nil {
		return err
	}
	if n == 0 {
		return errEndOfFile
	}
	r.Data = append(r.Data, buffer[:n]...)
	return nil
}

// note records the outcome of a system call.
func (r *Result) note(call string, err error) {
	switch {
	case errors.Is(err, unix.EAGAIN):
		r.Delays++
	case err != nil:
		r.Failure = call + ": " + err.Error()
	}
}
