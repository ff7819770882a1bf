package supervisor

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// kcmpFile makes kcmp(2) compare open file descriptions (KCMP_FILE in linux/kcmp.h).
const kcmpFile = 0

// verifyStore returns an error unless the service manager has each stored descriptor open.
//
// A barrier does not show that. If a security module denies the receiver a descriptor, the kernel
// drops it in transit, and systemd ignores the message. verifyStore therefore searches the service
// manager's own descriptors.
func (k *Keeper) verifyStore() error {
	k.sendMu.Lock() // only Put and Drop change k.kept, and they wait for sendMu
	defer k.sendMu.Unlock()

	manager := k.PID()
	theirs, err := descriptorsOf(manager)
	if err != nil {
		return fmt.Errorf("the descriptors of systemd cannot be listed: %w", err)
	}

	var missing []string
	for _, name := range slices.Sorted(maps.Keys(k.kept)) {
		if name == nameStoreWatch { // the service manager has the other end
			continue
		}
		found, err := hasFile(manager, theirs, k.kept[name])
		if err != nil {
			return fmt.Errorf("the descriptors of systemd cannot be compared: %w", err)
		}
		if !found {
			missing = append(missing, name)
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("systemd has not received the descriptors %q, which an SELinux policy may deny", missing)
	}
	return nil
}

// descriptorsOf returns the numbers of a process's descriptors.
func descriptorsOf(pid int) ([]int, error) {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return nil, err
	}

	numbers := make([]int, len(entries))
	for i, entry := range entries {
		numbers[i], err = strconv.Atoi(entry.Name())
		if err != nil {
			return nil, err
		}
	}
	return numbers, nil
}

// hasFile reports whether one of a process's descriptors has the same open file description as fd.
// The inode would not suffice, because all FUSE connections have that of /dev/fuse.
func hasFile(pid int, theirs []int, fd int) (bool, error) {
	self := os.Getpid()
	for _, other := range theirs {
		order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(self), uintptr(pid), kcmpFile, uintptr(fd), uintptr(other), 0)
		switch {
		case errno == unix.EBADF: // closed since the listing
		case errno != 0:
			return false, fmt.Errorf("kcmp: %w", errno)
		case order == 0:
			return true, nil
		}
	}
	return false, nil
}

// abandonStore stops using the service manager as the supervisor, and removes all descriptors from
// its store. They would keep the volume locked, or let systemd start a second daemon on the mount.
func (k *Keeper) abandonStore() error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()

	k.mu.Lock()
	k.storeMax = 0
	n := k.notify
	k.mu.Unlock()

	for name := range k.kept {
		if err := n.send(removeText(name), -1); err != nil {
			return fmt.Errorf("remove descriptor %s: %w", name, err)
		}
	}
	return n.barrier()
}
