package integration

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Set once by TestMain: Kafka's jars, clients for all tests, and the tierfs under test. checked has
// the race detector in it if TIERFS_RACE is set.
var (
	install         kafka.Install
	clients         *kafka.Pool
	binary, checked string
	built           *binaries.Dir
)

// collects is the environment variable that tunes Go's garbage collector. Only memory tests set it
// to the empty string, which selects tierfs' own default.
const collects = "GOGC"

func TestMain(m *testing.M) {
	if where := os.Getenv(stormAt); where != "" {
		runStorm(where)
	}
	if where := os.Getenv(probeAt); where != "" {
		runProbe(where)
	}
	if dir := os.Getenv(sickAt); dir != "" {
		runSick(dir)
	}
	if os.Getenv(bootOf) != "" {
		runBoot(os.Args[1:])
	}
	if os.Getenv(readerOf) != "" {
		runReader(os.Args[1:])
	}
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	// SIGINT is ignored in a shell's background job. Child processes would inherit that, but
	// TestKilledReaders needs to interrupt them.
	if signal.Ignored(unix.SIGINT) {
		signal.Notify(make(chan os.Signal, 1), unix.SIGINT)
	}
	var err error
	if install, err = kafka.Locate(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	dir, err := os.MkdirTemp("", "tierfs-clients-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	built, err = binaries.Open()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer built.Close()
	// tierfs collects garbage four times as often as other programs. Under the race detector, that
	// takes more CPU time than everything else.
	if err := os.Setenv(collects, "400"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	binary, err = built.Get(context.Background(), binaries.CrashPoints)
	checked = binary
	if err == nil && os.Getenv("TIERFS_RACE") != "" {
		variant := binaries.Race
		if soak() {
			variant = binaries.RaceAllStores
		}
		checked, err = built.Get(context.Background(), variant)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	clients = kafka.NewPool(install, dir)
	status := m.Run()
	if err := clients.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return status
}

// checkedFor returns the binary with the race detector if it supports the store. Except in the long
// form of the tests, it supports only directories.
func checkedFor(store rig.Store) string {
	if store.Name == "fs" || soak() {
		return checked
	}
	return binary
}

// soak says whether the long version of the tests was asked for.
func soak() bool { return os.Getenv("TIERFS_SOAK") != "" }

// fixture wraps a rig. Errors fail the test, and the rig is closed when the test ends.
type fixture struct {
	*rig.Rig
	t     *testing.T
	ctx   context.Context
	store rig.Store

	announced []string // expected findings of the final check
}

// newFixture waits until the test may run a broker, and then sets a rig up with a time limit for all
// of the test. Nothing is mounted and no broker runs yet.
func newFixture(t *testing.T, store rig.Store, o rig.Options) *fixture {
	t.Helper()
	brokerLimit.Use(t, 1)
	limit := 3 * wait.Timeout() // far more than any test needs on an idle machine
	if soak() {
		limit = 2 * time.Hour
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	o.Store, o.Install, o.Clients = store, cmp.Or(o.Install, install), clients
	if o.Root == "" {
		o.Root = t.TempDir()
	}
	switch o.Binary {
	case "":
		o.Binary = binary
	case checked:
		o.Binary = checkedFor(store)
	}
	r, err := rig.New(o)
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{Rig: r, t: t, ctx: ctx, store: store}
	t.Cleanup(f.close)
	return f
}

func (f *fixture) close() {
	if err := f.Close(); err != nil {
		f.t.Error(err)
	}
	f.afterwards()
}

// afterwards checks the logs of tierfs and the broker, and the state that they leave behind.
func (f *fixture) afterwards() {
	consistent(f.t, f.Daemon, f.BackingDir, f.announced)
	if races := strings.Count(f.Daemon.Log().Text(), "WARNING: DATA RACE"); races > 0 {
		f.t.Errorf("the race detector found %d races in tierfs", races)
	}
	if f.t.Failed() {
		f.t.Logf("tierfs:\n%s\nbroker:\n%s", f.Daemon.Log().Tail(80), alarming(f.Broker.Log()))
	}
}

// logEntry matches the first line of an entry of a broker's log; what follows until the next one
// belongs to it.
var logEntry = regexp.MustCompile(`^[\d:.]+ ([A-Z]+) `)

// alarming returns the first and last lines of a broker's log that are more severe than INFO.
func alarming(log *child.Output) string {
	var lines []string
	keep := true // the JVM's own output precedes the first entry
	for line := range strings.Lines(log.Text()) {
		if entry := logEntry.FindStringSubmatch(line); entry != nil {
			keep = entry[1] != "INFO"
		}
		if keep {
			lines = append(lines, strings.TrimRight(line, "\n"))
		}
	}
	if len(lines) > 60 {
		lines = slices.Concat(lines[:30], []string{fmt.Sprintf("… %d lines …", len(lines)-60)}, lines[len(lines)-30:])
	}
	return strings.Join(lines, "\n")
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) up() {
	f.t.Helper()
	f.must(f.Up(f.ctx))
}

// do is a request to the client that has to succeed.
func (f *fixture) do(verb string, args ...string) kafka.Reply {
	f.t.Helper()
	reply, err := f.Rig.Do(f.ctx, verb, args...)
	f.must(err)
	return reply
}

// tierfs is a command that has to succeed.
func (f *fixture) tierfs(args ...string) string {
	f.t.Helper()
	out, err := f.Daemon.Do(f.ctx, args...)
	f.must(err)
	return out
}

// evict waits for the broker's checkpoints, and then uploads and evicts all eligible segments.
func (f *fixture) evict() {
	f.t.Helper()
	f.must(f.Checkpointed(f.ctx))
	f.t.Logf("evict: %s", strings.TrimSpace(f.tierfs("evict", "--all", f.View())))
}

func (f *fixture) status() daemon.Status {
	f.t.Helper()
	s, err := f.Daemon.Status(f.ctx)
	f.must(err)
	return s
}

func (f *fixture) metric(name string, labels ...string) float64 {
	f.t.Helper()
	value, err := f.Daemon.Metric(f.ctx, name, labels...)
	f.must(err)
	return value
}

// storeReads counts the accesses to evicted data that needed the store. A test that expects no such
// access must not count GETs, because the daemon also reads small objects on timers.
type storeReads struct{ misses, bytes, rehydrations float64 }

func storeReadsOf(metric func(name string, labels ...string) float64) storeReads {
	return storeReads{
		misses:       metric("tierfs_cache_misses_total"),
		bytes:        metric("tierfs_fetched_bytes_total"),
		rehydrations: metric("tierfs_rehydrations_total"),
	}
}

// gets is the number of GET requests that the daemon has made to the store.
func (f *fixture) gets() float64 {
	f.t.Helper()
	return f.metric("tierfs_store_requests_total", "op", "get")
}

// fetched returns the number of segment bytes read from the store. The GET count is unsuitable,
// because periodic tasks also make GET requests.
func (f *fixture) fetched() float64 {
	f.t.Helper()
	return f.metric("tierfs_fetched_bytes_total")
}

// coldReads returns the number of requested chunks of evicted segments. The cache serves the chunks
// of a shared object even after its partition has moved away and back.
func (f *fixture) coldReads() float64 {
	f.t.Helper()
	return f.metric("tierfs_cache_hits_total") + f.metric("tierfs_cache_misses_total")
}

// used returns the disk usage of the backing directory.
func (f *fixture) used() int64 {
	f.t.Helper()
	used, err := f.Used()
	f.must(err)
	return used
}

// openLogs are the broker's descriptors of segments.
func (f *fixture) openLogs() []string {
	f.t.Helper()
	open, err := child.OpenFiles(f.Broker.PID(), f.View())
	f.must(err)
	open = slices.DeleteFunc(open, func(s string) bool { return !strings.HasSuffix(s, ".log") })
	slices.Sort(open)
	return open
}

// segment matches the log of a segment, as the broker sees it.
var segment = regexp.MustCompile(`^\d{20}\.log$`)

// eventually polls for a change that shows only in a directory or a bucket.
func (f *fixture) eventually(what string, done func() (bool, error)) {
	f.t.Helper()
	f.eventuallyAfter(0, what, done)
}

// eventuallyAfter is eventually for a change that tierfs delays on purpose, by up to delay.
func (f *fixture) eventuallyAfter(delay time.Duration, what string, done func() (bool, error)) {
	f.t.Helper()
	if err := wait.Within(f.ctx, delay+wait.Timeout(), done); err != nil {
		f.t.Fatalf("%s: %v", what, err)
	}
}
