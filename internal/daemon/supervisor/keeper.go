package supervisor

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Kind is the kind of supervisor that keeps the descriptors.
type Kind string

// These are the kinds of supervisors.
const (
	Process Kind = "process" // a supervisor process; see Supervise
	Systemd Kind = "systemd" // the fd store of the service manager
	None    Kind = "none"    // no supervisor; the mount ends with this process
)

// sendTimeout is how long a message waits for a supervisor that does not read. After that time the
// supervisor counts as lost.
const sendTimeout = 5 * time.Second

// A Keeper is the daemon's side of the protocol. It passes descriptors to the supervisor, where
// they survive this process. It also keeps a duplicate of each descriptor, for a new supervisor and
// for a program that is executed in place.
//
// All methods are safe for concurrent use. Put, Drop, Ready, Stopping, Beat, Adopt and Exec send
// messages to the supervisor. They are serialized, and each takes a few seconds at most. The other
// methods never wait for the supervisor.
//
// No call fails because the supervisor process is lost. After such a loss, Kind is None and the
// channel of Lost is closed.
type Keeper struct {
	sendMu sync.Mutex // held while sending, so that this process and the supervisor keep the same descriptors

	standbyAddress string // guarded by sendMu; see UseStandby

	mu              sync.Mutex // guards the fields below
	kept            map[string]int
	link            *link         // to the supervisor process; nil if there is none or it is lost
	lost            chan struct{} // closed when link is lost
	lostLink        *link         // to a lost supervisor process; Adopt kills it if it still runs
	storeLink       *link         // to the service manager's store; see WatchStore
	notify          *notifySocket // to the service manager; nil if there is none
	storeMax        int           // capacity of the service manager's store; 0 if it is not the supervisor
	watchdogTimeout time.Duration // time without Beat after which this process is killed; 0 if disabled
	stopping        bool          // Stopping was called
}

// Connect takes the inherited descriptors and connects to the supervisor, as described by the
// environment. It unsets the protocol's variables, because they are not meant for this process's
// children. Call it once, before any child is started.
func Connect(getenv func(string) string) (*Keeper, error) {
	fds, err := inherited(getenv)
	if err != nil {
		return nil, err
	}
	k := &Keeper{kept: fds, lost: make(chan struct{})}
	if err := k.connect(getenv); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	return k, nil
}

func (k *Keeper) connect(getenv func(string) string) error {
	if pid := getenv("WATCHDOG_PID"); pid == "" || pid == ownPID() {
		if usec, err := strconv.ParseInt(getenv("WATCHDOG_USEC"), 10, 64); err == nil && usec > 0 {
			k.watchdogTimeout = time.Duration(usec) * time.Microsecond
		}
	}
	if path := getenv("NOTIFY_SOCKET"); path != "" {
		if path[0] != '/' && path[0] != '@' {
			return fmt.Errorf("NOTIFY_SOCKET=%s is neither a path nor an abstract address", path)
		}
		k.notify = &notifySocket{path: path, timeout: sendTimeout}
		if n, err := strconv.Atoi(getenv("FDSTORE")); err == nil && n > 0 {
			k.storeMax = n
		}
	}
	sock, process := k.kept[nameSupervisor]
	delete(k.kept, nameSupervisor)
	if process {
		pid, err := strconv.Atoi(getenv("HOLDER_PID"))
		if err != nil {
			closeFD(sock)
			return fmt.Errorf("HOLDER_PID=%q is not a process ID", getenv("HOLDER_PID"))
		}
		k.notify = nil
		k.storeMax = 0
		k.link, err = newLink(sock, pid, k.linkLost)
		if err != nil {
			return err
		}
	}
	return unsetProtocolVars()
}

// Kind returns the kind of the current supervisor.
func (k *Keeper) Kind() Kind {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.link != nil:
		return Process
	case k.storeMax > 0:
		return Systemd
	}
	return None
}

// PID returns the supervisor's process id, or 0 if there is no supervisor.
func (k *Keeper) PID() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.link != nil:
		return k.link.pid
	case k.storeMax > 0:
		return os.Getppid()
	}
	return 0
}

// Lost returns a channel that is closed when the supervisor process dies, or does not read a
// message for 5 seconds. The channel belongs to the current supervisor, so call Lost again after
// Adopt. Without a supervisor process the channel is never closed, except as WatchStore describes.
func (k *Keeper) Lost() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lost
}

// linkLost records that a supervisor process is lost. This process still keeps the descriptors.
func (k *Keeper) linkLost(l *link) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.link == l {
		k.link, k.lostLink = nil, l
		close(k.lost)
	}
}

// Take returns a duplicate of the named descriptor, with close-on-exec set. The caller must close
// it.
func (k *Keeper) Take(name string) (fd int, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	kept, ok := k.kept[name]
	if !ok {
		return -1, false
	}
	if fd, err := dupFD(kept); err == nil {
		return fd, true
	}
	return -1, false
}

// Has reports whether a descriptor is stored under name.
func (k *Keeper) Has(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, ok := k.kept[name]
	return ok
}

// Names returns the names of all stored descriptors, sorted.
func (k *Keeper) Names() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.kept))
}

// Put stores a duplicate of fd under name, and replaces any earlier descriptor of that name. If Put
// returns nil and there is a supervisor, the descriptor survives this process. The name must be
// valid for systemd: printable ASCII without spaces and colons, at most 255 bytes.
//
// After an error, this process keeps the same descriptors as before. A supervisor process cannot
// run out of descriptors, because it has the same limit as this process and fewer descriptors open,
// and this process opens its duplicate first.
func (k *Keeper) Put(name string, fd int) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	return k.put(name, fd)
}

func (k *Keeper) put(name string, fd int) error {
	if err := checkName(name); err != nil {
		return err
	}
	replaces, err := k.checkCapacity(name)
	if err != nil {
		return fmt.Errorf("store descriptor %s: %w", name, err)
	}
	dup, err := dupFD(fd)
	if err != nil {
		return fmt.Errorf("store descriptor %s: %w", name, err)
	}
	if err := k.store(name, dup, replaces); err != nil {
		closeFD(dup)
		return fmt.Errorf("store descriptor %s: %w", name, err)
	}
	if isMirrored(name) {
		k.tellStandby(storeText(name), dup)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if old, ok := k.kept[name]; ok {
		closeFD(old)
	}
	k.kept[name] = dup
	return nil
}

// checkCapacity reports whether a descriptor with this name is already stored. It returns ErrFull
// if the name is new and the store is full.
func (k *Keeper) checkCapacity(name string) (replaces bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, ok := k.kept[name]; ok {
		return true, nil
	}
	length := len(name)
	for other := range k.kept {
		length += len(other) + 1
	}
	storeFull := k.storeMax > 0 && len(k.kept) >= k.storeMax
	if storeFull || length > maxNames {
		return false, ErrFull
	}
	return false, nil
}

// store sends a descriptor to the supervisor.
func (k *Keeper) store(name string, fd int, replaces bool) error {
	l, n, keeps := k.peers()
	switch {
	case l != nil:
		k.send(l, storeText(name), fd)
	case keeps:
		// systemd would otherwise keep the old descriptor too.
		if replaces {
			if err := n.send(removeText(name), -1); err != nil {
				return err
			}
		}
		if err := n.send(storeText(name), fd); err != nil {
			return err
		}
		// systemd ignores the messages of a process that dies before they are read, so wait until
		// it has read this message.
		return n.barrier()
	}
	return nil
}

// Drop closes the named descriptor, both here and in the supervisor. An unknown name is not an
// error.
func (k *Keeper) Drop(name string) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.mu.Lock()
	fd, ok := k.kept[name]
	delete(k.kept, name)
	k.mu.Unlock()
	if !ok {
		return nil
	}
	closeFD(fd)
	k.tellStandby(removeText(name), -1)
	l, n, keeps := k.peers()
	switch {
	case l != nil:
		k.send(l, removeText(name), -1)
	case keeps:
		if err := n.send(removeText(name), -1); err != nil {
			return fmt.Errorf("remove descriptor %s: %w", name, err)
		}
	}
	return nil
}

// DropAll drops all descriptors. It waits until a service manager has handled the removals, because
// its copies keep the locks and ports that a new mount needs.
func (k *Keeper) DropAll() error {
	var errs []error
	for _, name := range k.Names() {
		errs = append(errs, k.Drop(name))
	}

	if _, n, keeps := k.peers(); keeps {
		_ = n.barrier() // a service manager that is busy beyond the timeout handles the removals later
	}
	return errors.Join(errs...)
}

// peers returns the recipients of messages. keeps is true if the service manager also stores
// descriptors.
func (k *Keeper) peers() (l *link, n *notifySocket, keeps bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.link, k.notify, k.storeMax > 0
}

// send sends a message to the supervisor process. If that fails, the supervisor counts as lost.
func (k *Keeper) send(l *link, text string, fd int) {
	if err := sendMessage(l.sock, text, fd); err != nil {
		k.linkLost(l)
	}
}

// Ready tells the supervisor that this process is serving.
func (k *Keeper) Ready() error {
	k.syncStandby(true)
	return k.report("READY=1")
}

// Stopping tells the supervisor that this process is exiting deliberately, so that it is not
// restarted. Adopt fails from then on.
func (k *Keeper) Stopping() error {
	k.mu.Lock()
	k.stopping = true
	k.mu.Unlock()

	k.sendMu.Lock()
	k.tellStandby("STOPPING=1", -1)
	k.sendMu.Unlock()
	return k.report("STOPPING=1")
}

// Beat sends a watchdog message, which tells the supervisor that this process is not hung. See
// BeatEvery.
func (k *Keeper) Beat() error {
	defer k.syncStandby(false)
	return k.report("WATCHDOG=1")
}

// report sends a message to the supervisor process if there is one, and otherwise to the service
// manager.
func (k *Keeper) report(text string) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	l, n, _ := k.peers()
	switch {
	case l != nil:
		k.send(l, text, -1)
	case n != nil:
		return n.send(text, -1)
	}
	return nil
}

// BeatEvery returns how often to call Beat, which is half the watchdog timeout. 0 means that Beat
// is not needed. Adopt may change the interval.
func (k *Keeper) BeatEvery() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.watchdogTimeout / 2
}

// Close closes this process's descriptors. The supervisor keeps its own copies. Call Close only
// just before this process exits.
func (k *Keeper) Close() error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.mu.Lock()
	links := []*link{k.link, k.lostLink, k.storeLink}
	k.link = nil
	k.lostLink = nil
	k.storeLink = nil
	for name, fd := range k.kept {
		closeFD(fd)
		delete(k.kept, name)
	}
	k.mu.Unlock()
	for _, l := range links {
		if l != nil {
			l.close()
		}
	}
	return nil
}
