package supervisor

import (
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// nameStoreWatch names a socket pair. The service manager keeps one end and the daemon the other.
const nameStoreWatch = "store-watch"

// WatchStore makes [Keeper.Lost] also report that the service manager has closed the stored
// descriptors. systemd does that without notice when it reloads a unit that no longer sets
// FileDescriptorStoreMax. Kind is None from then on, and [Keeper.Adopt] starts a supervisor process
// that becomes the unit's main process.
//
// WatchStore first verifies that the service manager has every stored descriptor. Without that
// proof, it empties the service manager's store and returns the reason, and Kind is None.
//
// Call WatchStore at most once. It does nothing unless Kind is Systemd.
func (k *Keeper) WatchStore() error {
	if k.Kind() != Systemd {
		return nil
	}

	binaryErr := k.putOwnBinary() // Adopt executes it
	if err := k.verifyStore(); err != nil {
		return errors.Join(err, binaryErr, k.abandonStore())
	}
	if binaryErr != nil {
		return binaryErr
	}

	sock, err := k.storeSocket()
	if err != nil {
		return err
	}
	l := &link{sock: sock, pidfd: -1}
	l.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		closeFD(sock)
		return fmt.Errorf("eventfd: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.storeLink = l
	l.running.Go(func() { l.watch(k.storeLost) })
	return nil
}

// putOwnBinary stores the running program as Binary.
func (k *Keeper) putOwnBinary() error {
	self, err := unix.Open("/proc/self/exe", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the running binary: %w", err)
	}
	defer closeFD(self)
	return k.Put(Binary, self)
}

// storeSocket returns a socket whose peer is open only in the service manager's store. k.kept gets
// a duplicate of the returned socket under the peer's name, so that the peer is counted and dropped
// like any other descriptor.
func (k *Keeper) storeSocket() (int, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return -1, err
	}
	defer closeFD(theirs)
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	if err = k.put(nameStoreWatch, theirs); err == nil {
		err = unix.Dup3(ours, k.kept[nameStoreWatch], unix.O_CLOEXEC)
	}
	if err != nil {
		closeFD(ours)
		return -1, err
	}
	return ours, nil
}

// storeLost records that the service manager no longer keeps descriptors.
func (k *Keeper) storeLost(*link) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.stopping { // a stopping daemon drops the socket itself
		k.storeMax = 0
		close(k.lost)
	}
}

// ResignAsMain makes a new supervisor process the unit's main process, if this process had that
// role until now. Otherwise systemd would stop the unit when this process ends. The supervisor also
// replaces systemd's watchdog. The message reports readiness too, because systemd accepts no later
// one from this process.
func (k *Keeper) ResignAsMain(supervisorPID int) {
	k.mu.Lock()
	n := k.notify
	k.notify = nil
	k.mu.Unlock()
	if n != nil {
		// An error means that the service manager is gone or hung. The supervisor works without it.
		_ = n.send("READY=1\nWATCHDOG_USEC=0\nMAINPID="+strconv.Itoa(supervisorPID), -1)
		_ = n.barrier() // the caller may exit next, and systemd ignores a dead process's messages
	}
}
