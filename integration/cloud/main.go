// Cloud tests tierfs against a bucket of the caller: `make test-cloud STORE=URL`.
//
// It runs the store contract, and a real Kafka broker through eviction, cold reads, the backup and
// an attach. It writes only below a new prefix, and deletes everything there at the end, also after
// a failure, a timeout or an interrupt. Exit status 0 means that every step has passed.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
)

// These limits keep a run below 10 minutes, without the compilation of tierfs.
const (
	stepsTimeout  = 7 * time.Minute
	deleteTimeout = 2 * time.Minute
)

func main() {
	if url := os.Getenv(contractVariable); url != "" {
		contractMain(url)
	}
	if len(os.Args) != 2 || os.Args[1] == "" {
		fmt.Fprintln(os.Stderr, "usage: make test-cloud STORE=s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://ACCOUNT/CONTAINER/PREFIX")
		os.Exit(2)
	}

	// A second interrupt, or a closed reader of the report, must not prevent the deletion.
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "test-cloud:", err)
		os.Exit(1)
	}
}

// errFailed means that the report has a failed step.
var errFailed = errors.New("a step has failed")

// run tests the store at url, and writes the report to out.
func run(ctx context.Context, url string, out io.Writer) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount; run this command as root")
	}
	install, err := kafkaserver.Locate()
	if err != nil {
		return err
	}

	s, err := newScratch(ctx, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	fmt.Fprintf(out, "This test uploads at most %d MiB in about 2,000 objects to %s,\n"+
		"reads them, and deletes them. A bucket with versioning or soft delete keeps them until its rules remove them.\n\n",
		(contractBytes+brokerBytes)>>20, s.url)

	built, err := binaries.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, built.Close()) }()
	binary, err := built.Get(ctx, binaries.Release)
	if err != nil {
		return err
	}

	root, err := os.MkdirTemp("", "tierfs-cloud-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()

	b, err := newBroker(s, install, binary, root)
	if err != nil {
		return err
	}
	return runSteps(ctx, s, b, &report{out: out})
}

// runSteps runs the tests, stops the broker and deletes the objects.
func runSteps(ctx context.Context, s *scratch, b *broker, r *report) error {
	steps, cancel := context.WithTimeoutCause(ctx, stepsTimeout, fmt.Errorf("not done within %v", stepsTimeout))
	defer cancel()

	fmt.Fprintf(r.out, "Report of make test-cloud for %s:\n", s.config.Store.Backend)
	if r.step(steps, "version", b.version) && r.step(steps, "probe", b.probe) {
		// A store can deviate from the contract in a way that a mount tolerates, so the run continues.
		r.step(steps, "contract", s.contract)

		for _, step := range []struct {
			name string
			run  stepFunc
		}{{"produce", b.produce}, {"evict", b.evict}, {"cold reads", b.readCold}, {"backup", b.backUp}, {"attach", b.attach}} {
			if !r.step(steps, step.name, step.run) {
				r.details("the last lines of the tierfs log:\n" + b.rig.Daemon.Log().Tail(10))
				break
			}
		}
	}

	deleting, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
	defer cancel()
	r.step(deleting, "stop", b.stop)
	r.step(deleting, "delete", s.deleteAll)

	if r.failed {
		return errFailed
	}
	fmt.Fprintln(r.out, "All steps have passed.")
	return nil
}

// A stepFunc returns a summary for the report.
type stepFunc func(context.Context) (string, error)

// maxDetails is the number of lines that the report has for one step at most.
const maxDetails = 40

// report prints the result of each step.
type report struct {
	out    io.Writer
	failed bool
}

// step runs a step, and reports whether it has passed.
func (r *report) step(ctx context.Context, name string, run stepFunc) bool {
	start := time.Now()
	summary, err := run(ctx)
	result := "ok"
	if err != nil {
		r.failed = true
		result, summary = "FAIL", err.Error()
	}

	first, rest, _ := strings.Cut(strings.TrimSpace(summary), "\n")
	fmt.Fprintf(r.out, "%-4s  %-10s %4.0f s  %s\n", result, name, time.Since(start).Seconds(), first)
	r.details(rest)
	return err == nil
}

func (r *report) details(text string) {
	printed := 0
	for line := range strings.Lines(text) {
		if printed == maxDetails {
			fmt.Fprintln(r.out, "        ...")
			return
		}
		fmt.Fprintf(r.out, "        %.400s\n", strings.TrimRight(line, "\n"))
		printed++
	}
}
