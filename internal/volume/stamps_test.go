package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
)

func noteMount(w *world) error      { return w.v.Stamps.Mounted() }
func unmountCleanly(w *world) error { return w.v.Stamps.Unmounted() }

// These functions end one daemon, and start the next.
func remount(w *world) { whileUnmounted(local)(w) }

func crashMount(w *world) { w.reopen() }

func crashDaemon(w *world) {
	series := w.v.Stamps.Inherit(0)
	w.takeOver(nil)
	w.v.Stamps.Inherit(series)
}

func whileUnmounted(do func(*world)) func(*world) {
	return func(w *world) {
		w.do(unmountCleanly(w))
		w.close()
		do(w)
		w.open()
		w.do(noteMount(w))
	}
}

func whileHandedBack(do func(*world)) func(*world) {
	return func(w *world) {
		w.do(unmountCleanly(w))
		w.closed()
		if !w.handBack().Uploads {
			w.t.Fatal("the state was not packed")
		}
		do(w)
		w.do(backing.Unpack(w.root))
		w.open()
		w.do(noteMount(w))
	}
}

// withoutNotingMount opens the volume as an older version or a failed mount does, which both leave
// .tierfs/unmounted in place.
func withoutNotingMount(do func(*world)) func(*world) {
	return whileUnmounted(inOrder((*world).open, do, (*world).close))
}

func inOrder(steps ...func(*world)) func(*world) {
	return func(w *world) {
		for _, step := range steps {
			step(w)
		}
	}
}

func firstPath(w *world) string { return filepath.Join(w.path, "t-0", first(w)) }

func firstMarkerPath(w *world) string {
	return filepath.Join(w.path, "t-0", backing.UploadedName(first(w)))
}

// changeBehindMount changes a leader epoch, which no checksum of a batch covers, and keeps the
// segment's size and mtime.
func changeBehindMount(w *world) {
	info, err := os.Stat(firstPath(w))
	w.do(err)
	firstLog(w)[15]++
	w.do(os.WriteFile(firstPath(w), firstLog(w), 0))
	w.do(os.Chtimes(firstPath(w), time.Time{}, info.ModTime()))
}

// changeAttributes changes the first segment as a SETATTR does.
func changeAttributes(change func(fd int) error) func(*world) {
	return func(w *world) {
		w.do(mutation(Attr, 0, change)(w))
		SaveCtime(w.segment("t-0", w.starts[0]).File)
	}
}

func chmodFirst(w *world) {
	changeAttributes(func(fd int) error { return unix.Fchmod(fd, 0o640) })(w)
}

func renameAndBack(w *world) {
	w.do(rename(first, deleted)(w))
	w.do(rename(deleted, first)(w))
}

// evictCounting evicts the first segment, and reports whether the process has read as many bytes as
// the segment has.
func (w *world) evictCounting() (compared bool, err error) {
	bytesRead := func() (n int) {
		text, err := os.ReadFile("/proc/self/io")
		w.do(err)
		_, err = fmt.Sscanf(string(text), "rchar: %d", &n)
		w.do(err)
		return n
	}

	before := bytesRead()
	err = evictFirst(w)
	return bytesRead()-before >= len(firstLog(w)), err
}

func (w *world) wantEvicted(wantCompared bool) {
	w.t.Helper()
	compared, err := w.evictCounting()
	w.do(err)
	if compared != wantCompared {
		w.t.Errorf("the eviction has read the segment: %t, want %t", compared, wantCompared)
	}
	w.wantContent(w.dir("t-0"), first(w), firstLog(w))
}

// wantChangeCaught checks that the segment is not evicted after changeBehindMount, until its repair.
func (w *world) wantChangeCaught() {
	w.t.Helper()
	original := slices.Clone(firstLog(w))
	original[15]--
	w.wantRepairable(firstLog(w), original)
}

// runAfterUpload runs each history on a volume with an uploaded segment, and then check.
func runAfterUpload(t *testing.T, histories map[string]func(*world), check func(*world)) {
	for name, history := range histories {
		runInBubble(t, name, func(t *testing.T) {
			w := newWorld(t, 3)
			inOrder(claimed, uploaded, remount, history, check)(w) // the remount begins a new tick of the clock
		})
	}
}

func TestVerifiedSegmentIsNotReadAgain(t *testing.T) {
	rehydrated := func(w *world) {
		w.do(evictFirst(w))
		w.do(rehydrate(w))
	}
	discardUpload := func(w *world) { w.do(w.v.Transfers.DiscardUpload(w.segment("t-0", w.starts[0]).File)) }
	chown := changeAttributes(func(fd int) error { return unix.Fchown(fd, 1234, 1234) })
	utimes := changeAttributes(func(fd int) error { return unix.Futimes(fd, []unix.Timeval{{Sec: 1}, {Sec: 2}}) })

	runAfterUpload(t, map[string]func(*world){
		"remount":              remount,
		"takeover":             crashDaemon,
		"hand-back":            whileHandedBack(local),
		"failed mount":         withoutNotingMount(local),
		"many daemons":         inOrder(claimed, crashDaemon, claimed, remount, claimed, crashDaemon, crashDaemon, remount),
		"chmod":                inOrder(chmodFirst, remount),
		"chown":                inOrder(chown, crashDaemon),
		"utimes":               inOrder(utimes, remount),
		"rename":               inOrder(renameAndBack, remount),
		"rehydration":          inOrder(rehydrated, remount),
		"upload after a crash": inOrder(crashMount, discardUpload, uploaded, remount),
	}, func(w *world) { w.wantEvicted(false) })
}

func TestChangeBehindMountIsCaught(t *testing.T) {
	runAfterUpload(t, map[string]func(*world){
		"unmounted":         whileUnmounted(changeBehindMount),
		"handed back":       whileHandedBack(changeBehindMount),
		"before a takeover": inOrder(changeBehindMount, crashDaemon),
		"before an unmount": inOrder(changeBehindMount, remount),
		"before a chmod":    inOrder(changeBehindMount, chmodFirst, remount),
		"before a rename":   inOrder(changeBehindMount, renameAndBack, remount),
	}, (*world).wantChangeCaught)
}

// A replica that adopts an object never reads its own copy, so the disk's damage shows only here.
func TestDamagedSegmentDoesNotReplaceItsObject(t *testing.T) {
	damage := func(change func(data []byte)) func(*world) {
		return inOrder(func(w *world) {
			data := slices.Clone(firstLog(w))
			change(data)
			w.do(os.WriteFile(firstPath(w), data, 0))
		}, crashMount)
	}
	runAfterUpload(t, map[string]func(*world){
		"a flipped bit": damage(func(data []byte) { data[len(data)-1] ^= 1 }),
		"a lost block":  damage(func(data []byte) { clear(data[:len(data)/2]) }),
	}, func(w *world) { w.wantEvicted(true) })
}
