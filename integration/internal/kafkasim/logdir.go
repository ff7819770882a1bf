package kafkasim

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// These are the files in the root of a log directory.
const (
	metaFile          = "meta.properties"
	cleanShutdownFile = ".kafka_cleanshutdown"
	recoveryPointFile = "recovery-point-offset-checkpoint"
	logStartFile      = "log-start-offset-checkpoint"
	watermarkFile     = "replication-offset-checkpoint"
	cleanerFile       = "cleaner-offset-checkpoint"
)

const (
	// checkpointInterval stands for replica.high.watermark.checkpoint.interval.ms.
	checkpointInterval = time.Second
	// deleteDelay stands for file.delete.delay.ms.
	deleteDelay = time.Second / 2
)

var (
	partitionDir = regexp.MustCompile(`^.+-\d+(\.[0-9a-f]{32}-(delete|future|stray))?$`)
	metaContent  = regexp.MustCompile(`^version=1\ncluster\.id=[\w-]{22}\nnode\.id=\d+\ndirectory\.id=[\w-]{22}\n$`)
)

// Format writes meta.properties, as kafka-storage.sh does.
func Format(dir, clusterID string, node int, directoryID string) error {
	path := filepath.Join(dir, metaFile)
	content := fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%s\n", clusterID, node, directoryID)
	if err := os.WriteFile(path, content, 0o644); err != nil {
		return err
	}
	return os.Chown(path, User, User)
}

// LoseRecoveryPoints leaves the directory of a stopped broker as a start that fails early does. The
// next start then runs log recovery on every segment.
func LoseRecoveryPoints(dir string) error {
	var errs []error
	for _, name := range []string{recoveryPointFile, cleanShutdownFile} {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(append(errs, createOnce(filepath.Join(dir, recoveryPointFile)))...)
}

// logDir is the state of a broker's process.
type logDir struct {
	root string

	mu        sync.Mutex
	running   bool
	failure   error // has halted the broker
	lock      *os.File
	logs      map[string]*log
	strays    []*log // stay open
	deletions []deletion
	data      []byte // of the current reply
}

// deletion is the delayed removal of files that have been renamed.
type deletion struct {
	due   time.Time
	close []*segment
	paths []string
}

func (d *logDir) path(name string) string { return filepath.Join(d.root, name) }

// schedule runs the broker's periodic tasks for as long as the process lives.
func (d *logDir) schedule() {
	for range time.Tick(checkpointInterval) {
		d.mu.Lock()
		if d.running && d.failure == nil {
			d.failure = errors.Join(d.writeWatermarks(), d.deleteDue())
		}
		d.mu.Unlock()
	}
}

func (d *logDir) start(topicIDs map[string]string) error {
	meta, err := os.ReadFile(d.path(metaFile))
	if err != nil {
		return err
	}
	if !metaContent.Match(meta) {
		return malformed(d.path(metaFile))
	}

	d.lock, err = os.OpenFile(d.path(".lock"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := unix.FcntlFlock(d.lock.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		return fmt.Errorf("lock %s: %w", d.root, err)
	}
	for _, name := range []string{recoveryPointFile, logStartFile, watermarkFile, cleanerFile} {
		if err := createOnce(d.path(name)); err != nil {
			return err
		}
	}

	if err := d.loadLogs(topicIDs); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(topicIDs)) {
		if d.logs[name] != nil {
			continue
		}
		if err := d.create(name, topicIDs[name], false); err != nil {
			return err
		}
	}
	d.running = true
	return d.checkpoint()
}

func (d *logDir) loadLogs(topicIDs map[string]string) error {
	err := os.Remove(d.path(cleanShutdownFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	clean := err == nil

	// Kafka only logs an error in the first two files.
	recoveryPoints, _ := d.readOffsets(recoveryPointFile)
	starts, _ := d.readOffsets(logStartFile)
	watermarks, err := d.readOffsets(watermarkFile)
	if err != nil {
		return err
	}
	cleaned, err := d.readOffsets(cleanerFile)
	if err != nil {
		return err
	}

	entries, err := os.ReadDir(d.root)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		info, err := os.Stat(d.path(name))
		switch {
		case err != nil || !info.IsDir() || strings.HasSuffix(name, "-stray"):
			continue
		case !partitionDir.MatchString(name):
			return malformed(d.path(name))
		case strings.HasSuffix(name, "-delete"):
			d.deleteLater(nil, d.path(name))
			continue
		}

		l := &log{
			owner: d, dir: d.path(name),
			start: starts[name], recoveryPoint: recoveryPoints[name], watermark: watermarks[name], cleaned: cleaned[name],
		}
		if err := l.load(clean); err != nil {
			return err
		}
		if l.topicID != "" && l.topicID == topicIDs[name] {
			d.logs[name] = l
			continue
		}
		d.strays = append(d.strays, l)
		if err := os.Rename(l.dir, withSuffix(l.dir, "stray")); err != nil {
			return err
		}
	}
	return nil
}

// withSuffix returns the name of a partition's directory in a special state.
func withSuffix(dir, state string) string {
	var id [16]byte
	rand.Read(id[:])
	return fmt.Sprintf("%s.%x-%s", dir, id, state)
}

func (d *logDir) create(partition, topicID string, future bool) error {
	l := &log{owner: d, dir: d.path(partition)}
	if future {
		l.dir = withSuffix(l.dir, "future")
	}
	if err := os.Mkdir(l.dir, 0o755); err != nil {
		return err
	}
	if err := l.load(true); err != nil {
		return err
	}
	l.topicID = topicID
	d.logs[partition] = l
	return replaceFile(l.path(topicFile), "version: 0\ntopic_id: "+topicID)
}

func (d *logDir) remove(partition string) error {
	l := d.logs[partition]
	renamed := withSuffix(l.dir, "delete")
	if err := os.Rename(l.dir, renamed); err != nil {
		return err
	}
	delete(d.logs, partition)
	d.deleteLater(l.segments, renamed)
	return d.checkpoint()
}

func (d *logDir) stop() error {
	d.running = false
	for _, l := range d.logs {
		if err := l.close(); err != nil {
			return err
		}
	}
	if err := d.checkpoint(); err != nil {
		return err
	}
	return os.WriteFile(d.path(cleanShutdownFile), []byte(`{"version":0,"brokerEpoch":1}`), 0o644)
}

func (d *logDir) deleteLater(segments []*segment, paths ...string) {
	d.deletions = append(d.deletions, deletion{time.Now().Add(deleteDelay), segments, paths})
}

func (d *logDir) deleteDue() error {
	var errs []error
	for len(d.deletions) > 0 && time.Now().After(d.deletions[0].due) {
		for _, s := range d.deletions[0].close {
			errs = append(errs, s.close())
		}
		for _, path := range d.deletions[0].paths {
			errs = append(errs, os.RemoveAll(path))
		}
		d.deletions = d.deletions[1:]
	}
	return errors.Join(errs...)
}

func (d *logDir) checkpoint() error {
	// Kafka omits a log that starts with its first segment.
	logStart := func(l *log) uint64 {
		if l.start <= l.segments[0].base {
			return 0
		}
		return l.start
	}
	return errors.Join(
		d.writeOffsets(recoveryPointFile, func(l *log) uint64 { return l.recoveryPoint }),
		d.writeOffsets(logStartFile, logStart),
		d.writeWatermarks(),
	)
}

func (d *logDir) writeWatermarks() error {
	return d.writeOffsets(watermarkFile, func(l *log) uint64 { return l.watermark })
}

func (d *logDir) writeOffsets(name string, offset func(*log) uint64) error {
	omitsZero := name == logStartFile || name == cleanerFile
	var lines []string
	for _, partition := range slices.Sorted(maps.Keys(d.logs)) {
		n := offset(d.logs[partition])
		if n == 0 && omitsZero {
			continue
		}
		dash := strings.LastIndexByte(partition, '-')
		lines = append(lines, fmt.Sprint(partition[:dash], " ", partition[dash+1:], " ", n))
	}
	return writeCheckpoint(d.path(name), lines)
}

func (d *logDir) readOffsets(name string) (map[string]uint64, error) {
	entries, err := readCheckpoint(d.path(name), 3)
	if err != nil {
		return nil, err
	}
	offsets := map[string]uint64{}
	for _, fields := range entries {
		offset, err := strconv.ParseUint(fields[2], 10, 63)
		if err != nil {
			return nil, malformed(d.path(name))
		}
		offsets[fields[0]+"-"+fields[1]] = offset
	}
	return offsets, nil
}

func writeCheckpoint(path string, lines []string) error {
	all := append([]string{"0", strconv.Itoa(len(lines))}, lines...)
	return replaceFile(path, strings.Join(all, "\n")+"\n")
}

// readCheckpoint returns the fields of each entry. An empty file has no entries.
func readCheckpoint(path string, fields int) ([][]string, error) {
	content, err := os.ReadFile(path)
	if err != nil || len(content) == 0 {
		return nil, err
	}
	lines := strings.Split(strings.TrimSuffix(string(content), "\n"), "\n")
	if len(lines) < 2 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, malformed(path)
	}

	var entries [][]string
	for _, line := range lines[2:] {
		entry := strings.Fields(line)
		if len(entry) != fields {
			return nil, malformed(path)
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// replaceFile replaces a small file atomically and durably.
func replaceFile(path, content string) error {
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// createOnce creates an empty file unless the name exists.
func createOnce(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}
