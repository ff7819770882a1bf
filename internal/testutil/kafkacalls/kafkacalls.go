// Package kafkacalls replays the system calls that Kafka 4.3 was recorded to make in the
// directories of empty partitions. Tests use it to count and time the file system requests of a
// broker with thousands of partitions, without running a broker. Mappings and log files stay open
// until the process ends.
package kafkacalls

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Phase is a phase of a broker's life cycle.
type Phase string

// These are the phases, in their usual order.
const (
	Makes        Phase = "makes partitions"
	Stops        Phase = "stops"
	StartsClean  Phase = "starts after a clean stop"
	StartsKilled Phase = "starts after it was killed"
)

// Run makes the calls of a phase for the given number of partitions in a log directory.
func Run(phase Phase, logDir string, partitions int) error {
	calls := phases[phase]
	if calls == nil {
		return fmt.Errorf("there is no phase %q", phase)
	}
	for n := range partitions {
		dir := filepath.Join(logDir, fmt.Sprint("t-", n))
		if err := errors.Join(calls(dir)...); err != nil {
			return fmt.Errorf("%s, %s: %w", phase, dir, err)
		}
	}
	return nil
}

// stem is the name of the first segment's files, without their suffixes.
const stem = "00000000000000000000"

// indexSize is the size of an active segment's index, in bytes.
const indexSize = 10 << 20

// phases maps each phase to its calls for one partition.
var phases = map[Phase]func(dir string) []error{
	Makes: func(dir string) []error {
		return append(append([]error{os.Mkdir(dir, 0o755)}, load(dir, true)...),
			replaced(dir, "partition.metadata"), replaced(dir, "leader-epoch-checkpoint"))
	},
	StartsClean: func(dir string) []error {
		return append(load(dir, false), replaced(dir, "leader-epoch-checkpoint"), readWhole(dir, "partition.metadata"), replaced(dir, "leader-epoch-checkpoint"))
	},
	StartsKilled: func(dir string) []error {
		return append(append(recovered(dir), load(dir, false)...),
			replaced(dir, "leader-epoch-checkpoint"), readWhole(dir, "partition.metadata"), replaced(dir, "leader-epoch-checkpoint"))
	},
	Stops: trimmed,
}

// load opens the log of a partition.
func load(dir string, fresh bool) []error {
	errs := []error{createdOnce(dir, "leader-epoch-checkpoint"), readWhole(dir, "leader-epoch-checkpoint")}
	for range 5 {
		errs = append(errs, listedOnce(dir))
	}
	log, err := unix.Open(filepath.Join(dir, stem+".log"), unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o644) // stays open
	if err == nil {
		err = unix.Fstat(log, &unix.Stat_t{})
	}
	errs = append(errs, err)
	for _, suffix := range []string{".index", ".timeindex"} {
		name := stem + suffix
		if fresh {
			errs = append(errs, createdOnce(dir, name))
		}
		errs = append(errs, resized(dir, name, indexSize, true))
	}
	return append(errs, listedOnce(dir))
}

// recovered makes the calls of log recovery for indexes that were in use when the broker was
// killed.
func recovered(dir string) []error {
	var errs []error
	for _, suffix := range []string{".index", ".timeindex"} {
		f, err := os.OpenFile(filepath.Join(dir, stem+suffix), os.O_RDWR, 0)
		if err != nil {
			return append(errs, err)
		}
		mem, err := unix.Mmap(int(f.Fd()), 0, indexSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return append(errs, err, f.Close())
		}
		if mem[indexSize-8] != 0 { // the last entry
			err = errors.New("an index that nothing was written to has an entry")
		}
		errs = append(errs, err, f.Close(), resized(dir, stem+suffix, 0, false), unix.Munmap(mem))
	}
	return errs
}

// trimmed truncates the indexes to the size of their entries.
func trimmed(dir string) []error {
	return []error{resized(dir, stem+".index", 0, false), resized(dir, stem+".timeindex", 0, false)}
}

// createdOnce creates a file unless it exists.
func createdOnce(dir, name string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	return errors.Join(err, f.Close())
}

func readWhole(dir, name string) error {
	_, err := os.ReadFile(filepath.Join(dir, name))
	return err
}

// listedOnce lists a directory and stats each file in it.
func listedOnce(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil {
			_, err = os.Lstat(filepath.Join(dir, e.Name()))
		}
	}
	return err
}

// resized changes the size of an index. If mapped is set, it also maps the index and leaves it
// mapped.
func resized(dir, name string, size int64, mapped bool) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = f.Truncate(size)
	if err == nil && mapped {
		_, err = unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	return errors.Join(err, f.Close())
}

// replaced replaces a small file as Kafka does.
func replaced(dir, name string) error {
	temp := filepath.Join(dir, name+".tmp")
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString("0\n0\n")
	err = errors.Join(err, f.Sync(), f.Close(), os.Rename(temp, filepath.Join(dir, name)))
	d, openErr := os.Open(dir)
	if openErr != nil {
		return errors.Join(err, openErr)
	}
	return errors.Join(err, d.Sync(), d.Close())
}
