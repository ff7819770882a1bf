//go:build system

package powercut

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// cut is the state at a power cut: the position in the disk's log, the ledger, and the store's
// contents.
type cut struct {
	entries int
	ledger  *ledger
	store   string // a copy of the store's directory
	bare    bool   // nothing that was not flushed survives
	// originals, if not nil, has the uploaded bytes of the sealed segments that are being damaged.
	originals map[string][]byte
	// resume, if not nil, reruns a command that the cut has interrupted, before the mount.
	resume func(context.Context, *daemon.Daemon) error
}

// take records a cut. The disk must be frozen.
func (w *world) take(entries int, l *ledger, store string) error {
	to := w.path(fmt.Sprintf("store-%d", len(w.cuts)))
	w.cuts = append(w.cuts, cut{entries: entries, ledger: l.copy(), store: to})
	return linkAll(store, to)
}

// linkAll copies a store with hard links, which suffices because objects are immutable. It skips
// incomplete objects.
func linkAll(from, to string) error {
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(from, path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case strings.Contains(path, "/.tierfs/alive-"): // no heartbeat is written without power
			return nil
		case e.IsDir() && rel == ".tierfs-tmp":
			return fs.SkipDir
		case e.IsDir():
			return os.MkdirAll(filepath.Join(to, rel), 0o755)
		}
		if err := os.Link(path, filepath.Join(to, rel)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// newDaemon returns a daemon for the backing directory on the disk that is mounted at point.
func newDaemon(binary, dir, point, store, writes string) (*daemon.Daemon, error) {
	return daemon.New(daemon.Options{
		Binary: binary, Dir: dir, BackingDir: filepath.Join(point, "data"),
		Mount: fmt.Sprintf("layout = \"kafka\"\nwrites = %q", writes),
		Settings: rig.FS(store).Settings +
			"[retention]\ndelete_grace = \"100 ms\"\ndefault_local_retention_age = \"36500 d\"\n[upload]\nloop_backoff_max = \"100 ms\"\n",
		Env: []string{"GOGC=400"}, // the daemon is short-lived
	})
}

// after mounts the image of a cut, starts tierfs on it, and returns all violations. err reports
// failures that are not tierfs' fault.
func (w *world) after(ctx context.Context, image string, c cut) (wrong []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout())
	defer cancel()
	dir := filepath.Dir(image)
	point, store := filepath.Join(dir, "disk"), filepath.Join(dir, "store")
	// another image may need it, too
	if err := errors.Join(os.Mkdir(point, 0o755), linkAll(c.store, store)); err != nil {
		return nil, err
	}
	if err := loopdisk.Mount(image, point, mountOptions, false); err != nil {
		return []string{err.Error()}, nil
	}
	defer func() { err = errors.Join(err, loopdisk.Unmount(point)) }()
	if _, err := os.Stat(filepath.Join(point, "data")); err != nil {
		return []string{err.Error()}, nil
	}
	files := listBacking(filepath.Join(point, "data"))
	for _, name := range files {
		for sort, pattern := range fileKinds {
			if pattern.MatchString(name) {
				w.kindsSeen[sort]++
			}
		}
	}
	d, err := newDaemon(tierfs, filepath.Join(dir, "tierfs"), point, store, w.writes)
	if err != nil {
		return nil, err
	}
	defer func() {
		if len(wrong) > 0 {
			wrong = append(wrong, "backing files: "+strings.Join(files, " "), "tierfs: "+d.Log().Tail(30))
		}
	}()
	defer func() { err = errors.Join(err, d.Close()) }()
	if c.resume != nil {
		if err := c.resume(ctx, d); err != nil {
			return []string{err.Error()}, nil
		}
	}
	leaks, err := leaked(filepath.Join(point, "data"), rig.FS(store))
	if err != nil {
		return nil, err
	}
	if err := d.Start(ctx); err != nil {
		return []string{err.Error()}, nil
	}
	if c.originals != nil {
		return append(leaks, checkRepair(ctx, d, c)...), nil
	}
	wrong, err = checkMount(ctx, d, c.ledger)
	return append(leaks, wrong...), err
}

// fileKinds are the kinds of backing files that the cuts should encounter.
var fileKinds = map[string]*regexp.Regexp{
	"local":     regexp.MustCompile(`^[^.].*/\d+\.log$`),
	"uploaded":  regexp.MustCompile(`^[^.].*\.uploaded$`),
	"remote":    regexp.MustCompile(`^[^.].*\.remote$`),
	"renamed":   regexp.MustCompile(`\.deleted(\.remote)?$`),
	"unwritten": regexp.MustCompile(`\.tierfs-tmp-`),
	"intent":    regexp.MustCompile(`^\.tierfs/intents/`),
	"tombstone": regexp.MustCompile(`^\.tierfs/tombstones/`),
}

// listBacking lists the backing directory, which must not be covered by a mount.
func listBacking(backingDir string) (names []string) {
	_ = filepath.WalkDir(backingDir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !strings.Contains(path, ".tierfs/cache/") && !e.IsDir() {
			name, _ := filepath.Rel(backingDir, path)
			names = append(names, name)
		}
		return nil
	})
	return names
}

// checkMount compares a new mount with the ledger, evicts all eligible segments, and checks that they
// read back unchanged.
func checkMount(ctx context.Context, d *daemon.Daemon, l *ledger) ([]string, error) {
	found, err := read(d.Mountpoint())
	if err != nil {
		return []string{err.Error()}, nil
	}
	wrong := l.wrong(found)
	findings, err := check(ctx, d, l)
	if err != nil {
		return nil, err
	}
	wrong = append(wrong, findings...)
	if n, err := d.Metric(ctx, "tierfs_quarantined_segments"); err != nil || n != 0 {
		wrong = append(wrong, fmt.Sprintf("%v segments are quarantined (%v)", n, err))
	}
	if err := awaitOwnership(ctx, d); err != nil {
		wrong = append(wrong, err.Error())
	}
	if r, err := d.Run(ctx, "evict", "--all", d.Mountpoint()); err != nil || r.Code != 0 {
		wrong = append(wrong, fmt.Sprintf("evict: %v, status %d: %s%s", err, r.Code, r.Stdout, r.Stderr))
	}
	again, err := read(d.Mountpoint())
	if err != nil {
		return append(wrong, "after an eviction: "+err.Error()), nil
	}
	for name, b := range found {
		if have, there := again[name]; !there || !bytes.Equal(have, b) {
			wrong = append(wrong, fmt.Sprintf("%s had %d bytes; after an eviction %s", name, len(b), describeContent(have, there)))
		}
	}
	findings, err = check(ctx, d, l)
	return append(wrong, findings...), err
}

// checkRepair compares a new mount with the ledger, and checks that `tierfs evict` then puts the
// original bytes of the damaged segments back.
func checkRepair(ctx context.Context, d *daemon.Daemon, c cut) []string {
	found, err := read(d.Mountpoint())
	if err != nil {
		return []string{err.Error()}
	}
	wrong := c.ledger.wrong(found)

	if err := awaitOwnership(ctx, d); err != nil {
		return append(wrong, err.Error())
	}
	if _, err := d.Do(ctx, "evict", d.Mountpoint()); err != nil {
		return append(wrong, err.Error())
	}

	for name, want := range c.originals {
		have, err := os.ReadFile(filepath.Join(d.Mountpoint(), name))
		if err != nil || !bytes.Equal(have, want) {
			wrong = append(wrong, fmt.Sprintf("%s is not repaired: it has %d bytes, %v", name, len(have), err))
		}
	}
	if _, err := d.Do(ctx, "check", "--deep", "--config", d.Config(), d.Mountpoint()); err != nil {
		wrong = append(wrong, err.Error())
	}
	return wrong
}

// awaitOwnership waits until the mount owns its volume. The claim needs a store request, which mounting does
// not wait for.
func awaitOwnership(ctx context.Context, d *daemon.Daemon) error {
	// The first claim must succeed. A mount that waits for an old heartbeat takes minutes.
	err := wait.Within(ctx, 30*time.Second, func() (bool, error) {
		status, err := d.Status(ctx)
		return status.Owner, err
	})
	if err != nil {
		return fmt.Errorf("the mount does not become the volume's owner: %w", err)
	}
	return nil
}

// read reads all files that a broker sees. It fails if any file is unreadable.
func read(root string) (map[string][]byte, error) {
	found := map[string][]byte{}
	var failed []error
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(root, path)
		switch {
		case err != nil:
			return err
		case name == ".":
		case e.IsDir():
			found[name+"/"] = nil
		default:
			b, err := os.ReadFile(path)
			if err != nil {
				failed = append(failed, err)
			}
			found[name] = b
		}
		return nil
	})
	return found, errors.Join(append(failed, err)...)
}

// check runs `tierfs check --deep`. A segment with unsynced changes may contain incomplete batches.
func check(ctx context.Context, d *daemon.Daemon, l *ledger) (wrong []string, err error) {
	r, err := d.Run(ctx, "check", "--deep", "--config", d.Config(), d.Mountpoint())
	if err != nil || r.Code == 0 {
		return nil, err
	}
	legal := 0
	for line := range strings.Lines(r.Stdout) {
		name, problem, ok := strings.Cut(strings.TrimSpace(line), ": ")
		unsure := strings.HasPrefix(problem, "fails verification") || strings.HasPrefix(problem, "does not match its segment")
		// .log or .index, or .uploaded or .remote where it was uploaded as it is
		base := strings.TrimSuffix(name, filepath.Ext(name))
		switch {
		case ok && unsure && (l.open(base+".log") || l.open(base+".index")):
			legal++
		case !strings.HasSuffix(line, ": "+english.Plural(legal, "finding", "")+"\n"): // the last line is the sum
			wrong = append(wrong, "check: "+line)
		}
	}
	if len(wrong) == 0 && legal == 0 {
		wrong = append(wrong, fmt.Sprintf("check: status %d: %s%s", r.Code, r.Stdout, r.Stderr))
	}
	return wrong, nil
}
