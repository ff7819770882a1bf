package disaster

import (
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

var (
	firstFlag = flag.Uint64("first", 0, "the first seed; TIERFS_TEST_SEED is added to it")
	seedCount = flag.Uint64("seeds", defaultSeeds(), "the number of seeds")
	verbose   = flag.Bool("logs", false, "print the volumes' logs, and the bucket after a failure")
)

func firstSeed(t *testing.T) uint64 { return *firstFlag + seedtest.Base(t) }

func defaultSeeds() uint64 {
	if os.Getenv("TIERFS_SOAK") != "" {
		return 20_000
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return 20
	}
	return 200
}

func runSeeds(t *testing.T, count uint64, configure func(*world)) {
	forSeeds(t, count, configured(configure))
}

// A runner runs one seed.
type runner func(t *testing.T, ids *bubble.IDs, seed uint64) *world

// configured returns the runner that calls runSeed.
func configured(configure func(*world)) runner {
	return func(t *testing.T, ids *bubble.IDs, seed uint64) *world { return runSeed(t, ids, seed, configure) }
}

// forSeeds runs consecutive seeds as parallel subtests.
func forSeeds(t *testing.T, count uint64, run runner) {
	ids := prepareSeeds(t)
	for i := range count {
		seed := firstSeed(t) + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			run(t, ids, seed)
		})
	}
}

// prepareSeeds changes the settings of the process for the duration of a test.
func prepareSeeds(t *testing.T) *bubble.IDs {
	before := debug.SetGCPercent(800) // the heap is small, and each manifest allocates a compressor
	t.Cleanup(func() { debug.SetGCPercent(before) })
	return bubble.SeedIDs(t)
}

// runSeed runs the scenario of a cluster with the given configuration.
func runSeed(t *testing.T, ids *bubble.IDs, seed uint64, configure func(*world)) *world {
	return runWorld(t, ids, seed, func(w *world) {
		configure(w)
		w.inspects = w.inspects || (*inspectFlag && w.backup)
		if w.period > 0 {
			w.runWithRemovals()
		} else {
			w.run()
		}
	})
}

// runWorld calls run with the world of a seed, in simulated time.
func runWorld(t *testing.T, ids *bubble.IDs, seed uint64, run func(*world)) (w *world) {
	synctest.Test(t, func(t *testing.T) {
		ids.Use(t, seed)
		w = newWorld(t, seed)
		defer w.end()
		run(w)
	})
	return w
}

// property names a way in which a run can fail.
type property string

const (
	wrongRecords      property = "wrong records"
	resurrected       property = "deleted records came back"
	wrongTransactions property = "wrong transaction state"
	unnamedOpen       property = "open transaction not reported"
	wrongMetadata     property = "wrong index or leader epochs"
	wrongPartition    property = "removed partition came back"
	silentLoss        property = "loss not reported"
	unacceptedLoss    property = "loss not accepted by a flag"
	unusedCopy        property = "usable copy not used"
	unreadable        property = "segment unreadable"
	falseFinding      property = "finding without damage"
	neededDeleted     property = "needed object deleted"
	lateBackup        property = "record older than the bound not in the backup"
	leaked            property = "objects left after gc"
	lostHistory       property = "history not kept"
	endlessHistory    property = "history left after its period"
)

// world is the cluster and the bucket of one seed.
type world struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	dir    string
	began  time.Time
	bucket *testBucket

	scheduler *scheduler
	mu        sync.Mutex // guards changes
	changes   []string   // to the store

	settings *settings // nil if no volume compresses or encrypts
	backup   bool      // all volumes have backup.enabled
	inspects bool      // see inspect; it needs the backup
	names    []string  // of the partitions; nil for one or two short names
	oneTopic bool      // the partitions belong to one topic, which is never deleted

	clocks wrongClocks

	reordering *reordering // nil if every PUT succeeds at once

	deleteGrace time.Duration // 0 for the model's default

	period time.Duration // backup.history; with 0, Kafka unlinks segments without renaming them
	points []*point

	prefix     string
	rollAfter  int
	brokers    []*broker    // all that there ever were, with the clones
	partitions []*partition // with those of deleted topics
	serial     int          // for unique names and bytes
	scenario   []string
	over       bool // the scenario cannot continue
}

func newWorld(t *testing.T, seed uint64) *world {
	time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
	return &world{
		t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(), began: time.Now(), prefix: "prod",
		bucket: &testBucket{store: sim.New(sim.Options{}), objects: map[string]*object{}, batches: map[string]*batch{}},

		scheduler: startScheduler(seed), clocks: newWrongClocks(seed),
	}
}

// end stops all mounts, and prints the scenario of a run that has failed.
func (w *world) end() {
	for _, b := range w.brokers {
		b.stop(false)
	}
	w.scheduler.stop()
	if *digestFlag {
		w.printDigest()
	}
	if !w.t.Failed() {
		return
	}
	w.t.Logf("rerun with -tags ci,nightly -first %d -seeds 1; the scenario:\n%s", w.seed, strings.Join(w.scenario, "\n"))
}

// note adds a line to the scenario.
func (w *world) note(format string, args ...any) {
	w.scenario = append(w.scenario, fmt.Sprintf("%8s  ", time.Since(w.began).Round(time.Second))+fmt.Sprintf(format, args...))
}

// fault reports a violated property. The run ends after the current event.
func (w *world) fault(p property, format string, args ...any) {
	w.t.Helper()
	w.t.Errorf("FAULT [%s] %s", p, fmt.Sprintf(format, args...))
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) logger(volume string) *slog.Logger {
	if !*verbose {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(w.t.Output(), nil)).With("volume", volume)
}

func (w *world) newDir() string {
	w.serial++
	dir := filepath.Join(w.dir, fmt.Sprint(w.serial))
	w.must(os.Mkdir(dir, 0o755))
	return dir
}

func (w *world) openDir(path string) int {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.must(err)
	return fd
}

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

// pick returns a random element, or the zero value if there is none.
func pick[T any](w *world, all []T) (one T) {
	if n := w.random.Uint32(); len(all) > 0 {
		one = all[int(n)%len(all)]
	}
	return one
}
