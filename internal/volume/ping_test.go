package volume

import (
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// notPinged lists the locks that Ping must not wait for, each with the I/O that runs under it.
var notPinged = map[string]string{
	"backing.Registry.changing":        "writes and removes registry entries",
	"coldread.Segment.mu":              "belongs to one file, as File.mu does",
	"coldread.startups.deciding":       "reads /proc of a process that may be blocked on the mount",
	"coldread.startups.mu":             "reads /proc of a process that may be blocked on the mount",
	"digest.Running.mu":                "reads the backing file",
	"digest.changeLog.mu":              "belongs to one file, as File.mu does",
	"disk.Housekeeping.mu":             "reads and writes the housekeeping file",
	"disk.swaps.listing":               "lists a directory or renames a segment",
	"history.Keeper.flushing":          "writes a history manifest",
	"readahead.Budget.mu":              "belongs to the bucket, which no request of the broker waits for",
	"reserve.Reserve.mu":               "allocates and truncates the ballast file",
	"reserve.fullness.notifying":       "runs the OnFull callback, which calls the kernel",
	"reserve.steps.mu":                 "creates and removes ballast files",
	"seed.Tracker.mu":                  "writes notes and renames seeded partitions",
	"seed.groupSync.mu":                "calls syncfs",
	"volume.File.mu":                   "reads, writes and renames the backing file",
	"volume.Partition.saving":          "writes the partition's state file",
	"volume.compactionTracker.loading": "reads the log cleaner's checkpoint",
	"volume.deletedTopics.manual":      "writes a final manifest and the partition's state file",
	"volume.moveThrottle.mu":           "calls statfs, and stat on segments",
	"volume.unlinkedFiles.dirMu":       "creates and opens .tierfs/unlinked",
	"volume.usageCache.mu":             "calls stat on the backing file",
}

// Every mutex that is reachable from a Volume either blocks Ping or is listed in notPinged.
func TestPing(t *testing.T) {
	w := newRealTimeWorld(t, 2, "Ping blocks on mutexes, which stops the clock of a bubble")
	found := lockFinder{locks: map[string][]sync.Locker{}, seen: map[visitedValue]bool{}}
	found.walk("", reflect.TypeOf(w.v), reflect.ValueOf(w.v))
	for name := range notPinged {
		if _, ok := found.locks[name]; !ok {
			t.Errorf("%s does not exist: remove it from notPinged", name)
		}
	}
	var skipped []sync.Locker
	for name, locks := range found.locks {
		if notPinged[name] != "" {
			skipped = append(skipped, locks...)
			continue
		}
		blocks := len(locks) > 0
		for _, lock := range locks {
			blocks = blocks && blocksPing(t, w.v, lock)
		}
		if !blocks {
			t.Errorf("Ping does not wait for %s: add the lock to Ping, or to notPinged if it is held across I/O", name)
		}
	}
	if blocksPing(t, w.v, skipped...) {
		t.Error("Ping waits for a lock of notPinged")
	}
}

// blocksPing calls Ping while it holds the locks, and reports whether Ping waits for any of them.
// It reads the goroutine dump, because synctest.Wait does not count a mutex as blocking.
func blocksPing(t *testing.T, v *Volume, locks ...sync.Locker) (blocked bool) {
	t.Helper()
	done := make(chan struct{})
	defer func() { <-done }()
	for _, lock := range locks {
		lock.Lock()
		defer lock.Unlock()
	}
	go func() {
		defer close(done)
		v.Ping()
	}()
	dump := make([]byte, 4<<20)
	wait.Eventually(t, "Ping to return or block", func() bool {
		select {
		case <-done:
			return true
		default:
		}
		for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
			state, _, _ := strings.Cut(stack, "\n")
			blocked = blocked || (strings.Contains(state, "Mutex.") && strings.Contains(stack, "(*Volume).Ping"))
		}
		return blocked
	})
	return blocked
}

// lockFinder collects the mutexes that are reachable from a value. It follows types as well as
// values, so it also finds a mutex behind a nil pointer or in an empty map.
type lockFinder struct {
	locks map[string][]sync.Locker // instances by "package.Type.field"; may be empty
	seen  map[visitedValue]bool
}

type visitedValue struct {
	field string
	typ   reflect.Type
	addr  uintptr // 0 if there is only the type
}

// walk visits the contents of a field. v is the zero Value if only the type is known.
func (f lockFinder) walk(field string, typ reflect.Type, v reflect.Value) {
	if !v.IsValid() || v.CanAddr() {
		key := visitedValue{field: field, typ: typ}
		if v.IsValid() {
			key.addr = v.UnsafeAddr()
		}
		if f.seen[key] {
			return
		}
		f.seen[key] = true
	}
	switch typ.Kind() {
	case reflect.Struct:
		f.walkStruct(field, typ, v)
	case reflect.Interface:
		if v.IsValid() && !v.IsNil() {
			f.walk(field, v.Elem().Type(), v.Elem())
		}
	case reflect.Pointer:
		if v.IsValid() {
			v = v.Elem()
		}
		f.walk(field, typ.Elem(), v)
	case reflect.Array, reflect.Slice, reflect.Map:
		f.walk(field, typ.Elem(), reflect.Value{})
		if v.IsValid() {
			for _, elem := range v.Seq2() {
				f.walk(field, typ.Elem(), elem)
			}
		}
	default:
	}
}

func (f lockFinder) walkStruct(field string, typ reflect.Type, v reflect.Value) {
	if typ == reflect.TypeFor[sync.Mutex]() || typ == reflect.TypeFor[sync.RWMutex]() {
		locks := f.locks[field]
		if v.CanAddr() {
			lock, _ := reflect.NewAt(typ, v.Addr().UnsafePointer()).Interface().(sync.Locker)
			locks = append(locks, lock)
		}
		f.locks[field] = locks
		return
	}
	if !isComponent(typ.PkgPath()) {
		return
	}
	for i := range typ.NumField() {
		var content reflect.Value
		if v.IsValid() {
			content = v.Field(i)
		}
		owner := typ.String()
		if typ.Name() == "" {
			owner = field
		}
		f.walk(owner+"."+typ.Field(i).Name, typ.Field(i).Type, content)
	}
}

// isComponent reports whether the types of a package can be parts of a Volume. The store, the cache
// and the metrics belong to the caller of Open. An atomic.Pointer leads to its element type.
func isComponent(pkg string) bool {
	name, ours := strings.CutPrefix(pkg, "github.com/tierfs/tierfs/")
	if !ours {
		return pkg == "" || pkg == "sync/atomic"
	}
	isStore := name == "internal/objstore" || name == "internal/objstore/sim"
	return strings.HasPrefix(name, "internal/") && !isStore
}
