package volume

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore"
)

var updateTraces = flag.Bool("update", false, "rewrite the golden traces")

const (
	traceEnv = "TIERFS_TRACE_CHILD"
	// does not exist; the child sends messages to the trace by opening names under it
	traceRoot = "/tierfs-trace"
)

func golden(t *testing.T, file, got string) {
	t.Helper()
	if *updateTraces {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(got), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s says\n%s\nthe trace is\n%s", file, want, got)
	}
}

// strace runs the child and returns its traces by the operations' names.
func strace(t *testing.T) map[string]*trace {
	t.Helper()
	out := filepath.Join(t.TempDir(), "strace")
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "-y", "-s", "0", "--seccomp-bpf", "-o", out, "-e", "signal=none",
		"-e", "trace="+strings.Join(tracedCalls(), ","), exe, "-test.run", "^TestTraces$")
	cmd.Env = append(os.Environ(), traceEnv+"=1", "TMPDIR="+t.TempDir())
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	b, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	traces, err := parseStrace(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return traces
}

// writeTraceMessage writes a message into the trace, through a system call that fails.
func writeTraceMessage(what string) {
	var st int
	st, err := unix.Open(traceRoot+"/"+what, unix.O_RDONLY, 0)
	if err == nil {
		_ = unix.Close(st)
	}
}

func traceChild(t *testing.T) {
	for _, op := range tracedOperations() {
		t.Run(op.name, func(t *testing.T) {
			w := newRealTimeWorld(t, 3, "the test is a child process of strace")
			w.tune = func(o *Options) { o.Name = "volume" }
			w.close()
			w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
			w.open()
			op.prepare(w)
			w.step = func(s string) {
				if !strings.HasSuffix(s, ":done") {
					writeTraceMessage("step/" + s)
				}
			}
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op != "read" {
					writeTraceMessage("store/" + op + "/" + key)
				}
				return nil
			})
			w.store.SetAfter(func(_ context.Context, op, key string) error {
				writeTraceMessage("store/" + op + "-done/" + key)
				return nil
			})
			writeTraceMessage("begin" + w.path)
			err := op.run(w)
			writeTraceMessage("end/" + op.name)
			w.do(err)
		})
	}
}

// tracedOperation is an operation that is traced from the end of prepare to the end of run.
type tracedOperation struct {
	name    string
	prepare func(w *world)
	run     func(w *world) error
	found   bool // a previous daemon was killed, so its writes may not be durable
}

// crashed crashes an operation, and with it the volume, at one of its steps.
func crashed(prepare func(*world), step string, run func(*world) error) func(*world) {
	return func(w *world) {
		prepare(w)
		w.crashIn(step, func() { _ = run(w) })
		w.close()
	}
}

func claimed(w *world) { w.do(w.v.Owner.Check(w.t.Context())) }

func claim(w *world) error { return w.v.Owner.Check(w.t.Context()) }

// verifiedUpload uploads a segment as the uploader does, including the verification of the stored
// object.
func verifiedUpload(start int, between ...func(*world) error) func(*world) error {
	return func(w *world) error {
		u, err := w.prepare(w.partition("t-0"), w.segment("t-0", w.starts[start]))
		if err != nil {
			return err
		}
		defer u.Close()
		for _, o := range u.Objects {
			if _, err := w.store.Put(w.t.Context(), o.Key, o.Body, objstore.PutOptions{}); err != nil {
				return err
			}
			if err := objstore.Verify(w.t.Context(), w.store, o.Key, o.Body, objstore.Features{EnforcesChecksum: true}, false); err != nil {
				return err
			}
		}
		for _, do := range between {
			w.do(do(w))
		}
		return u.Commit()
	}
}

// tracedWhileRehydrating is whileRehydrating with all steps in the trace.
func tracedWhileRehydrating(run func(w *world) error) func(w *world) error {
	return func(w *world) error {
		said, ran := w.step, false
		var err error
		w.step = func(s string) {
			said(s)
			if s == "rehydrate:fill:done" && !ran {
				ran = true
				err = run(w)
			}
		}
		return errors.Join(rehydrate(w), err)
	}
}

func mutation(kind Kind, size int64, change func(int) error) func(*world) error {
	return func(w *world) error {
		return w.mutate(w.dir("t-0"), first(w), Mutation{Kind: kind, Size: size}, change)
	}
}

func punch(off, n int64) func(int) error {
	return func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	}
}
