package fs

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
)

// The kernel has one queue for write-back, read-ahead and direct I/O, and no means to slow down only one
// reader. The queue therefore grows with the READs that wait for the store, and the broker keeps its places.
// A queue that is always long would let a burst of write-back take all request slots, with 1 MiB of locked
// memory each. It would also change the reply to INIT, which a takeover cannot do.

// maxBacklog is the number of waiting READs up to which the queue grows. Each takes about 30 KiB of
// memory, so the queue does not grow under [Options].LowMemory.
const maxBacklog = 4096

// followBacklog resizes the kernel's queue until the device has ended, or a resize fails.
func (s *Server) followBacklog() error {
	select {
	case <-s.tuned:
	case <-s.device.Ended():
		return nil
	}

	dir, err := openConnection(s.name)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if disconnected(s.device.FD()) { // another mount may have got the device number
		return nil
	}

	backlog := s.fs.volume.Cold.Backlog
	if !s.lowMemory {
		backlog.SetLimit(maxBacklog)
	}

	var current queueLimits // the previous daemon may have left any
	for {
		if next := limitsFor(backlog); next != current {
			current = next
			if err := current.set(dir); err != nil {
				return err
			}
		}

		select {
		case <-backlog.Changed():
		case <-s.device.Ended():
			return nil
		}
	}
}

// resizeQueue calls followBacklog, and logs its error unless the mount has ended.
func (s *Server) resizeQueue() {
	err := s.followBacklog()
	if err != nil && !disconnected(s.device.FD()) {
		s.fs.volume.Cold.Backlog.SetFixed()
		s.log.Info("cannot resize the kernel's request queue; more than 512 waiting reads of other programs fail", "err", err)
	}
}

// openConnection opens the directory of a mount's device, such as "0:57", in the file system fusectl.
func openConnection(device string) (dir int, err error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY
	name := strings.TrimPrefix(device, "0:")
	if name == device {
		return -1, errNotMounted
	}

	root, err := mountFusectl()
	if err != nil { // as before Linux 5.2
		dir, hostErr := unix.Open("/sys/fs/fuse/connections/"+name, flags|unix.O_CLOEXEC, 0)
		if hostErr != nil {
			return -1, fmt.Errorf("mount fusectl: %w; open /sys/fs/fuse/connections/%s: %w", err, name, hostErr)
		}
		return dir, nil
	}
	defer unix.Close(root)
	return linux.Open(root, name, flags, 0)
}

// mountFusectl returns the root of a mount of fusectl that has no mount point. Containers do not have the
// host's mount.
func mountFusectl() (root int, err error) {
	config, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(config)

	if err := unix.FsconfigCreate(config); err != nil {
		return -1, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
}

// queueLimits has the kernel's limits on the background requests of a connection. From the congestion
// threshold on, the kernel skips read-ahead and periodic write-back (fuse_writepages).
type queueLimits struct{ length, congestion int }

// limitsFor returns the limits under which the broker's write-back continues beside a backlog.
func limitsFor(backlog *coldread.Backlog) queueLimits {
	growth, full := backlog.Growth()
	length := maxBackground + growth
	if full { // readers may take the whole queue
		return queueLimits{length, math.MaxUint16}
	}
	return queueLimits{length, length}
}

// set applies the limits to the connection whose directory is dir.
func (l queueLimits) set(dir int) error {
	for name, value := range map[string]int{"max_background": l.length, "congestion_threshold": l.congestion} {
		fd, err := linux.Open(dir, name, unix.O_WRONLY, 0)
		if err != nil {
			return err
		}

		_, err = unix.Write(fd, []byte(strconv.Itoa(value)))
		_ = unix.Close(fd)
		if err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
	return nil
}
