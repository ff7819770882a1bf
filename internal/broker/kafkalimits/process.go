package kafkalimits

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/metrics/status"
)

// sampleSize is about the most descriptors that Inspect examines. Each one costs a system call, and
// an inode in the kernel's cache.
const sampleSize = 4096

// Inspect returns the limits, the open files and the growth of a broker. It sends no request to a
// file system of the broker, and does not take its mmap lock.
//
// pid is 0 if the process is unknown. If its descriptors cannot be read, only the logs count.
func Inspect(pid int, logs []Log) status.BrokerLimits {
	process := fmt.Sprint("/proc/", pid)
	l := status.BrokerLimits{
		FileLimit:    numberAfter(process+"/limits", "\nMax open files"), // the soft limit
		MappingLimit: numberAfter("/proc/sys/vm/max_map_count", ""),
	}

	for _, log := range logs {
		log.addTo(&l)
	}

	// An odd step also samples descriptors that alternate between two kinds evenly.
	slots := numberAfter(process+"/status", "\nFDSize:")
	step := slots/sampleSize | 1
	var files, segments int64
	for fd := int64(0); fd < slots; fd += step {
		target, err := os.Readlink(fmt.Sprint(process, "/fd/", fd))
		if err != nil { // the slot is free
			continue
		}

		files += step
		_, suffix, ok := segment.ParseBaseOffset(filepath.Base(target))
		if ok && strings.HasPrefix(suffix, ".log") { // also .log.deleted
			segments += step
		}
		if ok && strings.HasPrefix(suffix, ".txnindex") {
			l.TransactionIndexes += step
		}
	}

	l.Segments = max(l.Segments, segments)
	l.OtherFiles = max(0, files-l.Segments)
	return l
}

// numberAfter returns the number that follows a label in a file, or 0 if it cannot be read.
func numberAfter(path, label string) (n int64) {
	content, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(content), label)
	_, _ = fmt.Sscan(rest, &n) // an error leaves n at 0
	return n
}
