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
	"time"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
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

var (
	partitionDir = regexp.MustCompile(`^.+-\d+(\.[0-9a-f]{32}-(delete|future|stray))?$`)
	metaContent  = regexp.MustCompile(`^version=1\ncluster\.id=[\w-]{22}\nnode\.id=\d+\ndirectory\.id=[\w-]{22}\n$`)
)

// Format writes meta.properties, as kafka-storage.sh does.
func Format(files vfs.Files, dir, clusterID string, node int, directoryID string) error {
	content := fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%s\n", clusterID, node, directoryID)
	path := filepath.Join(dir, metaFile)
	return errors.Join(files.WriteFile(path, content), files.Chown(path, Ordinary().User))
}

// LoseRecoveryPoints leaves the directory of a stopped broker as a start that fails early does. The
// next start then runs log recovery on every segment.
func LoseRecoveryPoints(files vfs.Files, dir string) error {
	path := filepath.Join(dir, recoveryPointFile)
	return errors.Join(
		files.RemoveAll(path), files.RemoveAll(filepath.Join(dir, cleanShutdownFile)),
		createOnce(files, path), files.Chown(path, Ordinary().User),
	)
}

// logDir is the state of a broker. One goroutine uses it.
type logDir struct {
	files    vfs.Files
	root     string
	interval time.Duration // see Options.Interval

	running   bool
	failure   error // has halted the broker
	logs      map[string]*log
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

// runPeriodicTasks is called once in each interval.
func (d *logDir) runPeriodicTasks() {
	if d.running && d.failure == nil {
		d.failure = errors.Join(d.writeWatermarks(), d.deleteDue())
	}
}

func (d *logDir) start(topicIDs map[string]string) error {
	meta, err := d.files.ReadFile(d.path(metaFile))
	if err != nil {
		return err
	}
	if !metaContent.Match(meta) {
		return malformed(d.path(metaFile))
	}

	lock, err := d.files.OpenFile(d.path(".lock"), os.O_RDWR|os.O_CREATE) // stays open
	if err != nil {
		return err
	}
	if err := lock.Lock(); err != nil {
		return err
	}
	for _, name := range []string{recoveryPointFile, logStartFile, watermarkFile, cleanerFile} {
		if err := createOnce(d.files, d.path(name)); err != nil {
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
	err := d.files.Remove(d.path(cleanShutdownFile))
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

	names, err := d.files.Names(d.root)
	if err != nil {
		return err
	}
	for _, name := range names {
		info, err := d.files.Stat(d.path(name))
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
			owner: d, files: d.files, dir: d.path(name),
			start: starts[name], recoveryPoint: recoveryPoints[name], watermark: watermarks[name], cleaned: cleaned[name],
		}
		if err := l.load(clean); err != nil {
			return err
		}
		if l.topicID != "" && l.topicID == topicIDs[name] {
			d.logs[name] = l
			continue
		}
		if err := d.files.Rename(l.dir, withSuffix(l.dir, "stray")); err != nil { // its segments stay open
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
	l := &log{owner: d, files: d.files, dir: d.path(partition)}
	if future {
		l.dir = withSuffix(l.dir, "future")
	}
	if err := d.files.Mkdir(l.dir); err != nil {
		return err
	}
	if err := l.load(true); err != nil {
		return err
	}
	l.topicID = topicID
	d.logs[partition] = l
	return d.replaceFile(l.path(topicFile), "version: 0\ntopic_id: "+topicID)
}

func (d *logDir) remove(partition string) error {
	l := d.logs[partition]
	renamed := withSuffix(l.dir, "delete")
	if err := d.files.Rename(l.dir, renamed); err != nil {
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
	return d.files.WriteFile(d.path(cleanShutdownFile), []byte(`{"version":0,"brokerEpoch":1}`))
}

func (d *logDir) deleteLater(segments []*segment, paths ...string) {
	d.deletions = append(d.deletions, deletion{time.Now().Add(d.interval / 2), segments, paths})
}

func (d *logDir) deleteDue() error {
	var errs []error
	for len(d.deletions) > 0 && time.Now().After(d.deletions[0].due) {
		for _, s := range d.deletions[0].close {
			errs = append(errs, s.close())
		}
		for _, path := range d.deletions[0].paths {
			errs = append(errs, d.files.RemoveAll(path))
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
	return d.writeCheckpoint(d.path(name), lines)
}

func (d *logDir) readOffsets(name string) (map[string]uint64, error) {
	entries, err := d.readCheckpoint(d.path(name), 3)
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

func (d *logDir) writeCheckpoint(path string, lines []string) error {
	all := append([]string{"0", strconv.Itoa(len(lines))}, lines...)
	return d.replaceFile(path, strings.Join(all, "\n")+"\n")
}

// readCheckpoint returns the fields of each entry. An empty file has no entries.
func (d *logDir) readCheckpoint(path string, fields int) ([][]string, error) {
	content, err := d.files.ReadFile(path)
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
func (d *logDir) replaceFile(path, content string) error {
	err := d.files.With(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, func(f vfs.File) error {
		_, err := f.WriteAt([]byte(content), 0)
		return errors.Join(err, f.Sync())
	})
	if err != nil {
		return err
	}
	if err := d.files.Rename(path+".tmp", path); err != nil {
		return err
	}
	return d.files.SyncDir(filepath.Dir(path))
}

// createOnce creates an empty file unless the name exists.
func createOnce(files vfs.Files, path string) error {
	f, err := files.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}
