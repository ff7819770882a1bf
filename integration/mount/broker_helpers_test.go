//go:build system

package mount

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// brokerJar makes the test binary a process that tierfs takes for Kafka, because it has this jar open. The
// process executes the calls on its standard input, one at a time.
const brokerJar = "TIERFS_TEST_BROKER_JAR"

// These are names of Kafka's threads, as the kernel keeps them.
const (
	cleanerThread = "kafka-log-clean"
	fetcherThread = "ReplicaFetcherT"
	handlerThread = "data-plane-kafk"
	otherThread   = "main"
)

// A brokerCall is a system call that a thread of the given name makes for a segment.
type brokerCall struct {
	Thread, Op, Path string
	Off              int64  // of a read or a write, or the size for a truncation
	Data             []byte // the buffer of a read or a write
}

type brokerResult struct {
	Errno unix.Errno
	Data  []byte
	Flags int
}

func runBroker(jar string) {
	if _, err := unix.Open(jar, unix.O_RDONLY, 0); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	runtime.LockOSThread()

	open := map[string]int{}
	calls := json.NewDecoder(os.Stdin)
	results := json.NewEncoder(os.Stdout)
	for {
		var c brokerCall
		if calls.Decode(&c) != nil {
			os.Exit(0)
		}
		if err := os.WriteFile("/proc/thread-self/comm", []byte(c.Thread), 0); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}

		result := c.do(open)
		for result.Errno == unix.EINTR { // Java repeats the call too
			result = c.do(open)
		}
		if results.Encode(result) != nil {
			os.Exit(1)
		}
	}
}

// do makes the system call. open has the descriptors by path.
func (c brokerCall) do(open map[string]int) (r brokerResult) {
	fd := open[c.Path]
	var n int
	var err error
	switch c.Op {
	case "open":
		open[c.Path], err = unix.Open(c.Path, unix.O_RDWR, 0)
	case "close":
		err = unix.Close(fd)
	case "flags":
		r.Flags, err = unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	case "read":
		n, err = unix.Pread(fd, c.Data, c.Off)
		r.Data = c.Data[:max(n, 0)]
	case "write":
		if n, err = unix.Pwrite(fd, c.Data, c.Off); err == nil && n < len(c.Data) {
			err = unix.ENOSPC
		}
	case "truncate":
		err = unix.Ftruncate(fd, c.Off)
	case "sync":
		err = unix.Fsync(fd)
	default:
		err = unix.ENOSYS
	}
	r.Errno, _ = errors.AsType[unix.Errno](err)
	return r
}

// A fakeKafka is the test's side of that process.
type fakeKafka struct {
	p       *fixture.Plain
	calls   *json.Encoder
	results chan brokerResult // closed when the process has exited
}

// startKafka starts a process with the classes of Kafka 4.4, which opens no segment yet.
func startKafka(p *fixture.Plain) *fakeKafka {
	p.T.Helper()
	return startWithClass(p, "org/apache/kafka/common/network/SslTransportLayer.class")
}

func startWithClass(p *fixture.Plain, class string) *fakeKafka {
	p.T.Helper()
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	_, err := archive.Create(class)
	p.Must(errors.Join(err, archive.Close()))
	jar := filepath.Join(p.T.TempDir(), "classes.jar")
	p.Must(os.WriteFile(jar, content.Bytes(), 0o644))

	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), brokerJar+"="+jar)
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	p.Must(err)
	output, err := cmd.StdoutPipe()
	p.Must(err)
	process, err := child.Start(cmd)
	p.Must(err)
	p.T.Cleanup(func() { p.Must(process.Kill()) })

	k := &fakeKafka{p: p, calls: json.NewEncoder(input), results: make(chan brokerResult, 1)}
	go func() {
		defer close(k.results)
		for results := json.NewDecoder(output); ; {
			var r brokerResult
			if results.Decode(&r) != nil {
				return
			}
			k.results <- r
		}
	}()
	return k
}

// begin starts a call for the segment with the name c.Path.
func (k *fakeKafka) begin(c brokerCall) {
	k.p.T.Helper()
	c.Path = k.p.View(c.Path)
	k.p.Must(k.calls.Encode(c))
}

// hasReturned reports whether the call has returned.
func (k *fakeKafka) hasReturned() bool { return len(k.results) > 0 }

// result waits for the call to return.
func (k *fakeKafka) result() brokerResult {
	k.p.T.Helper()
	select {
	case r, isRunning := <-k.results:
		if !isRunning {
			k.p.T.Fatal("the broker has exited")
		}
		return r
	case <-k.p.Ctx.Done():
		k.p.T.Fatal("the broker's call does not return")
		return brokerResult{}
	}
}

// must makes a call that has to succeed.
func (k *fakeKafka) must(c brokerCall) brokerResult {
	k.p.T.Helper()
	k.begin(c)
	r := k.result()
	if r.Errno != 0 {
		k.p.T.Fatalf("%s of %s: %v", c.Op, c.Path, r.Errno)
	}
	return r
}

func (k *fakeKafka) open(names ...string) {
	k.p.T.Helper()
	for _, name := range names {
		k.must(brokerCall{Thread: otherThread, Op: "open", Path: name})
	}
}

// serve opens all segments, and ends the startup as Kafka does: it replaces the high watermarks.
func (k *fakeKafka) serve() {
	p := k.p
	p.T.Helper()
	for name := range p.Logs {
		k.open(name)
	}

	checkpoint := p.View("replication-offset-checkpoint")
	content, err := os.ReadFile(checkpoint)
	p.Must(err)
	p.Must(os.WriteFile(checkpoint+".tmp", content, 0o644))
	p.Must(os.Rename(checkpoint+".tmp", checkpoint))
	p.Eventually("the startup ends", func() bool { return len(p.Status().BrokerStarts) == 0 })
}

func (k *fakeKafka) isDirect(name string) bool {
	k.p.T.Helper()
	return k.must(brokerCall{Thread: otherThread, Op: "flags", Path: name}).Flags&unix.O_DIRECT != 0
}

// awaitDirect waits until the descriptors of the segments have O_DIRECT, or until they lack it.
func (k *fakeKafka) awaitDirect(want bool, names ...string) {
	k.p.T.Helper()
	for _, name := range names {
		k.p.Eventually(fmt.Sprintf("O_DIRECT of %s is %v", name, want), func() bool { return k.isDirect(name) == want })
	}
}

// verify reads the segments through the broker's descriptors, at offsets and in sizes that no disk would
// accept with O_DIRECT.
func (k *fakeKafka) verify(names ...string) {
	k.p.T.Helper()
	const size = 30011
	for _, name := range names {
		var got []byte
		for more := true; more; {
			r := k.must(brokerCall{Thread: otherThread, Op: "read", Path: name, Off: int64(len(got)), Data: make([]byte, size)})
			got = append(got, r.Data...)
			more = len(r.Data) > 0
		}
		if want := k.p.Logs[name]; !bytes.Equal(got, want) {
			k.p.T.Errorf("the broker has read other bytes of %s: %d, want %d", name, len(got), len(want))
		}
	}
}

// append adds bytes to a segment, as a follower does.
func (k *fakeKafka) append(name string, data []byte) {
	k.p.T.Helper()
	k.must(brokerCall{Thread: fetcherThread, Op: "write", Path: name, Off: int64(len(k.p.Logs[name])), Data: data})
	k.p.Logs[name] = append(bytes.Clone(k.p.Logs[name]), data...)
}

// deleteSegments deletes segments, as a follower does before it truncates the one before them.
func (k *fakeKafka) deleteSegments(names ...string) {
	p := k.p
	p.T.Helper()
	for _, name := range names {
		k.must(brokerCall{Thread: fetcherThread, Op: "close", Path: name})
		p.DeleteLog(name)
		p.Must(os.Remove(p.View(strings.TrimSuffix(name, ".log") + ".index")))
		delete(p.Logs, name)
	}
}
