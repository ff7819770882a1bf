package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/evict"
)

const (
	lifeGrace = time.Hour
	lifeStep  = time.Minute // how long the broker waits for an operation that needs the store
)

// The states of the store.
const (
	storeHealthy        = iota
	storeUnreachable    // all requests fail
	storeSlow           // all requests are slow
	storeLosesResponses // PUT and DELETE take effect, but the response is lost
	storeRejectsDeletes // deletions are rejected
	storeFaults
)

// life is one run of the model-based test: a volume and its expected content.
type life struct {
	t             *rapid.T
	seen          map[string]int // counts the events of this run and of others
	path          string         // of the backing directory and the cache
	root          int
	store         *sim.Store
	cache         *chunkcache.Cache
	cacheLocation int // of the cache
	v             *volume.Volume
	b             *Background
	retention     evict.Retention // supplies the rules of b
	logs          syncBuffer

	storeFault         int
	stepsToKill        int    // steps until the next kill; negative if none is planned
	killOperation      string // the operation whose steps count; empty for all
	startupStepsToKill int    // steps until a kill during the following startup

	tree     lifeTree
	handles  []*lifeHandle
	inFlight []*lifeUpload
	remote   map[*lifeFile]bool // evicted as of the last check
	spared   []string           // keys that the sweep has to leave after a restore
	serial   int                // names that are used once
}

// lifeHandle is a file that the broker has open.
type lifeHandle struct {
	fd    int
	file  *volume.File
	inode *lifeFile
}

// killed is the panic value of a step at which tierfs is killed.
type killed struct{}

func newLife(t *rapid.T, seen map[string]int) *life {
	time.Sleep(time.Until(segmenttest.Epoch.Add(time.Hour)))
	path, err := os.MkdirTemp(inMemory(), "life")
	m := &life{
		t: t, seen: seen, path: path, store: sim.New(sim.Options{}), stepsToKill: -1, startupStepsToKill: -1,
		tree: lifeTree{"": {files: map[string]*lifeFile{}}}, remote: map[*lifeFile]bool{},
	}
	m.must("make the source", err)
	m.must("make the source", errors.Join(os.Mkdir(m.path+"/src", 0o755), os.Mkdir(m.path+"/cache", 0o755)))
	m.store.SetHook(m.before)
	m.store.SetAfter(m.after)
	m.start()
	m.create("", "meta.properties", &lifeFile{data: []byte("node.id=1\n")})
	for _, p := range []string{"a-0", "a-1", "b-0"} {
		m.newPartition(p, 0)
		for range 3 {
			m.appendTo(p, 2)
			m.rollAt(p)
		}
	}
	m.checkpoint()
	return m
}

// inMemory is a directory on a file system where an fsync is cheap, if there is one.
func inMemory() string {
	const shm = "/dev/shm"
	var st unix.Statfs_t
	if err := unix.Statfs(shm, &st); err != nil || unix.Access(shm, unix.W_OK) != nil {
		return ""
	}
	return shm
}

// end leaves nothing behind.
func (m *life) end() {
	m.stop()
	_ = os.RemoveAll(m.path)
}

// must fails the run on an error. The message must be deterministic, so that rapid can shrink the
// run.
func (m *life) must(what string, err error) {
	m.t.Helper()
	if err != nil {
		m.t.Logf("%v", err)
		m.fail("%s failed", what)
	}
}

func (m *life) fail(format string, args ...any) {
	m.t.Helper()
	m.t.Logf("backing files:\n%s", m.listBacking())
	m.t.Logf("log:\n%s", m.logs.String())
	m.t.Fatalf(format, args...)
}

// listBacking lists everything in the backing directory.
func (m *life) listBacking() string {
	var out strings.Builder
	_ = filepath.WalkDir(m.path+"/src", func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			info, _ := d.Info()
			fmt.Fprintf(&out, "%s %d\n", strings.TrimPrefix(path, m.path+"/src/"), info.Size())
		}
		return nil
	})
	return out.String() + strings.Join(m.store.Keys(), "\n")
}

// before injects the store's faults before a request is executed.
func (m *life) before(ctx context.Context, op, _ string) error {
	switch {
	case m.storeFault == storeUnreachable:
		return objstore.ErrTransient
	case m.storeFault == storeRejectsDeletes && op == "delete":
		return objstore.ErrAuth
	case m.storeFault == storeSlow && op != "read":
		select {
		case <-time.After(3 * time.Second):
		case <-ctx.Done():
		}
	}
	return nil
}

// after injects the store's faults into responses.
func (m *life) after(_ context.Context, op, key string) error {
	if op == "delete" && strings.HasSuffix(key, ".log") {
		m.seen["object deleted"]++
	}
	if m.storeFault == storeLosesResponses {
		return objstore.ErrTransient
	}
	return nil
}

func (m *life) changeStoreFault(t *rapid.T) {
	m.storeFault = rapid.IntRange(storeUnreachable, storeFaults-1).Draw(t, "weather")
}

// clearFaults ends the store's faults, and waits until their effects have expired.
func (m *life) clearFaults() {
	m.storeFault = storeHealthy
	time.Sleep(time.Minute)
}

// arm schedules a kill of tierfs at one of the following steps.
func (m *life) arm(t *rapid.T) {
	m.killOperation = rapid.SampledFrom([]string{
		"", "upload", "evict", "rehydrate", "mutate", "truncate", "unlink", "rename", "rmdir", "retire", "mint", "partition", "sweep",
	}).Draw(t, "kill in")
	m.stepsToKill = rapid.IntRange(0, 5).Draw(t, "steps")
	m.startupStepsToKill = rapid.IntRange(-6, 12).Draw(t, "steps of the start")
}

func (m *life) step(name string) {
	step, _, _ := strings.Cut(name, ":")
	if m.killOperation != "" && m.killOperation != step {
		return
	}
	if m.stepsToKill == 0 {
		m.stepsToKill = -1
		m.seen["killed"]++
		m.seen["killed in "+step]++
		panic(killed{})
	}
	m.stepsToKill = max(m.stepsToKill-1, -1)
}

// start opens the backing directory as a mount does.
func (m *life) start() {
	var err error
	m.root, err = unix.Open(m.path+"/src", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	m.must("open the source", err)
	m.cacheLocation, err = unix.Open(m.path+"/cache", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	m.must("open the cache", err)
	m.cache, err = chunkcache.New(chunkcache.Options{
		Dir: m.cacheLocation, Store: m.store, ChunkSize: 1 << 20, Size: 8 << 20, SizePercent: 100, Memory: 1 << 20,
	})
	m.must("open the cache", err)
	log := slog.New(slog.NewTextHandler(&m.logs, nil))
	m.v, err = volume.Open(m.t.Context(), volume.Options{
		Root: m.root, Store: bucket.Plain(m.store), Cache: m.cache, Prefix: "p", DeleteGrace: lifeGrace, Log: bugtest.Fatal(log), Step: m.step, Layout: "kafka",
	})
	m.must("start", err)
	m.retention = keepAll()
	current := evict.Retention{For: func(topic string) evict.Rule { return m.retention.For(topic) }}
	m.b = New(complete(Options{
		Volume: m.v, Store: bucket.Plain(m.store), Log: log, Retention: current, ConditionalWrites: true,
		Features: func() objstore.Features { return objstore.Features{EnforcesChecksum: true, ConditionalPut: true} },
		Disk:     func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100}, nil },
	}))
	m.tolerate("claim", m.v.Owner.Check(context.Background()))
}

// stop ends tierfs, and the broker with it.
func (m *life) stop() {
	for _, h := range m.handles {
		_ = unix.Close(h.fd)
	}
	for _, u := range m.inFlight {
		u.close()
	}
	if m.b != nil {
		for _, q := range m.b.uploader.queues {
			for _, a := range q.interrupted {
				if a.upload != nil {
					a.close()
				}
			}
		}
	}
	m.handles, m.inFlight, m.b = nil, nil, nil
	if m.v != nil {
		_ = m.v.Close()
		m.v = nil
	}
	m.closeLeft()
	if m.cache != nil {
		m.must("close the cache", m.cache.Close())
		_ = unix.Close(m.cacheLocation)
		m.cache = nil
	}
	_ = unix.Close(m.root)
}

// closeLeft closes the volume's state files that a killed startup has left open.
func (m *life) closeLeft() {
	fds, err := os.ReadDir("/proc/self/fd")
	m.must("list descriptors", err)
	for _, e := range fds {
		to, _ := os.Readlink("/proc/self/fd/" + e.Name())
		fd := 0
		if _, err := fmt.Sscan(e.Name(), &fd); err == nil && strings.HasPrefix(to, m.path+"/src/.tierfs") {
			_ = unix.Close(fd)
		}
	}
}

// restart ends tierfs and the broker cleanly and starts both again.
func (m *life) restart(t *rapid.T) {
	lost := rapid.Bool().Draw(t, "cache lost")
	m.stop()
	if lost {
		m.must("lose the cache", errors.Join(os.RemoveAll(m.path+"/cache"), os.Mkdir(m.path+"/cache", 0o755)))
	}
	if m.dies(m.start) {
		m.restartAfterKill()
	}
	m.recover()
}

// restartAfterKill starts tierfs after a kill. The startup itself may be killed.
func (m *life) restartAfterKill() {
	m.stepsToKill, m.startupStepsToKill, m.killOperation = m.startupStepsToKill, -1, ""
	m.stop()
	if died := m.dies(func() { m.start() }); died {
		m.stop()
		m.stepsToKill = -1
		m.start()
	}
	m.stepsToKill = -1
}

// dies calls run, and reports whether it was killed.
func (m *life) dies(run func()) (died bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(killed); !ok {
				panic(r)
			}
			died = true
		}
	}()
	run()
	return false
}

// untilKilled runs an action, and recovers if the action is killed.
func (m *life) untilKilled(act func()) {
	if m.dies(act) {
		m.recover()
	}
}

// try runs an operation and then applies it to the model. If tierfs is killed meanwhile, the
// operation may have happened, not have happened, or have left one of its other permitted states.
// The broker loses its open files, and does not continue its action.
func (m *life) try(what string, run func() error, after ...func()) error {
	var err error
	if !m.dies(func() { err = run() }) {
		if err == nil && len(after) > 0 {
			after[0]()
		}
		return err
	}
	m.t.Logf("killed in %s", what)
	m.restartAfterKill()
	undo := m.tree.save()
	why := m.matchesModel()
	for _, happened := range after {
		if why == nil {
			break
		}
		undo()
		happened()
		why = errors.Join(why, m.matchesModel())
		if m.matchesModel() == nil {
			why = nil
		}
	}
	if why != nil {
		m.t.Logf("%v", why)
		m.fail("after a kill in %s nothing agrees that may be", what)
	}
	panic(killed{})
}

// do is try for an operation that must not fail.
func (m *life) do(what string, run func() error, after ...func()) {
	m.must(what, m.try(what, run, after...))
}
