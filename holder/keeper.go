package holder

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

// Kind is who keeps the descriptors.
type Kind string

// The kinds of holders.
const (
	Process Kind = "process" // a holder process: see Supervise
	Systemd Kind = "systemd" // the fd store of the service manager
	None    Kind = "none"    // nobody: the mount ends with this process
)

// sendWait is how long a message waits for a holder that does not read. After that the holder counts as lost.
const sendWait = 5 * time.Second

// A Keeper is the daemon's side: it gives descriptors to the holder, where they survive this process. It has a duplicate of each, for a new holder
// and for a program that is executed in place.
//
// All methods may be called in parallel. Put, Drop, Ready, Stopping, Beat, Adopt and Exec talk to the holder, one after the other, for a few seconds
// each at most. The others never wait for it.
//
// No call fails because the holder process is lost. From then on Kind is None, and the channel of Lost is closed.
type Keeper struct {
	sendMu sync.Mutex // held while messages are sent, so that this process and the holder keep the same descriptors

	mu        sync.Mutex // guards the fields below
	kept      map[string]int
	link      *link         // to the holder process; nil if there is none, or it is lost
	lost      chan struct{} // closed when link is lost
	lostLink  *link         // to a holder process that is lost; Adopt kills it if it still lives
	storeLink *link         // to the service manager's store; see WatchStore
	notify    *notifySocket // to the service manager; nil if there is none
	storeMax  int           // how many descriptors the service manager keeps; 0 if it is not the holder
	beatLimit time.Duration // time without Beat after which the holder kills this process; 0 if it never does
	ending    bool          // Stopping was called
}

// Connect takes the passed descriptors and connects to the holder, as the environment says. It unsets these variables, because they are not for this
// process' children. Call it once, before any child is started.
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
			k.beatLimit = time.Duration(usec) * time.Microsecond
		}
	}
	if path := getenv("NOTIFY_SOCKET"); path != "" {
		if path[0] != '/' && path[0] != '@' {
			return fmt.Errorf("NOTIFY_SOCKET=%s is neither a path nor an abstract address", path)
		}
		k.notify = &notifySocket{path: path, wait: sendWait}
		if n, err := strconv.Atoi(getenv("FDSTORE")); err == nil && n > 0 {
			k.storeMax = n
		}
	}
	sock, process := k.kept[nameHolder]
	delete(k.kept, nameHolder)
	if process {
		pid, err := strconv.Atoi(getenv("HOLDER_PID"))
		if err != nil {
			closeFD(sock)
			return fmt.Errorf("HOLDER_PID=%q is not a process ID", getenv("HOLDER_PID"))
		}
		k.notify, k.storeMax = nil, 0
		if k.link, err = newLink(sock, pid, k.linkLost); err != nil {
			return err
		}
	}
	return unsetVariables()
}

// Kind returns who keeps the descriptors now.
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

// PID returns the holder's process id, or 0 if there is no holder.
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

// Lost returns a channel that is closed when the holder process dies, or does not read a message for 5 seconds. It is about the current holder: call
// Lost again after Adopt. Without a holder process it is never closed, except as WatchStore describes.
func (k *Keeper) Lost() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lost
}

// linkLost notes that a holder process is lost. This process still keeps the descriptors.
func (k *Keeper) linkLost(l *link) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.link == l {
		k.link, k.lostLink = nil, l
		close(k.lost)
	}
}

// Take returns a duplicate of the descriptor with a name, with close-on-exec. The caller closes it.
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

// Has reports whether a descriptor with a name is kept.
func (k *Keeper) Has(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, ok := k.kept[name]
	return ok
}

// Names returns the names of all kept descriptors, sorted.
func (k *Keeper) Names() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.kept))
}

// Put keeps a duplicate of fd under a name, and replaces an earlier one. When it returns nil and there is a holder, the descriptor survives this
// process. A name is valid for systemd: printable ASCII without spaces and colons, at most 255 bytes.
//
// After an error this process keeps what it kept before. A holder process cannot fail for want of descriptors: it has the same limit as this process,
// has fewer open, and this process has opened its duplicate before.
func (k *Keeper) Put(name string, fd int) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	return k.put(name, fd)
}

func (k *Keeper) put(name string, fd int) error {
	if err := checkName(name); err != nil {
		return err
	}
	replaces, err := k.checkRoom(name)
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
	k.mu.Lock()
	defer k.mu.Unlock()
	if old, ok := k.kept[name]; ok {
		closeFD(old)
	}
	k.kept[name] = dup
	return nil
}

// checkRoom reports whether a descriptor with this name is kept already. It returns ErrFull if the name is new and there is no room for it.
func (k *Keeper) checkRoom(name string) (replaces bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, ok := k.kept[name]; ok {
		return true, nil
	}
	length := len(name)
	for other := range k.kept {
		length += len(other) + 1
	}
	if k.storeMax > 0 && len(k.kept) >= k.storeMax || length > maxNames {
		return false, ErrFull
	}
	return false, nil
}

// store gives a descriptor to the holder.
func (k *Keeper) store(name string, fd int, replaces bool) error {
	l, n, keeps := k.peers()
	switch {
	case l != nil:
		k.send(l, storeText(name), fd)
	case keeps:
		// systemd would keep the old one too.
		if replaces {
			if err := n.send(removeText(name), -1); err != nil {
				return err
			}
		}
		if err := n.send(storeText(name), fd); err != nil {
			return err
		}
		// systemd ignores messages of a process that has died before it reads them, so wait until it has read this one.
		return n.barrier()
	}
	return nil
}

// Drop closes the kept descriptor with a name, here and at the holder. An unknown name is no error.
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

// peers returns to whom messages go. keeps means that the service manager also keeps descriptors.
func (k *Keeper) peers() (l *link, n *notifySocket, keeps bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.link, k.notify, k.storeMax > 0
}

// send sends a message to the holder process. If that fails, the holder is lost.
func (k *Keeper) send(l *link, text string, fd int) {
	if err := sendMessage(l.sock, text, fd); err != nil {
		k.linkLost(l)
	}
}

// Ready tells the holder that this process serves.
func (k *Keeper) Ready() error { return k.report("READY=1") }

// Stopping tells the holder that this process ends on purpose, so that it is not started again. Adopt fails from then on.
func (k *Keeper) Stopping() error {
	k.mu.Lock()
	k.ending = true
	k.mu.Unlock()
	return k.report("STOPPING=1")
}

// Beat tells the holder that this process is not stuck. See BeatEvery.
func (k *Keeper) Beat() error { return k.report("WATCHDOG=1") }

// report sends a message to the holder process, or else to the service manager.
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

// BeatEvery returns how often to call Beat: half the time after which a silent daemon is killed. 0 means that Beat is not needed. Adopt may change it.
func (k *Keeper) BeatEvery() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.beatLimit / 2
}

// Close closes the descriptors of this process. The holder still has its own. Call it only before this process ends.
func (k *Keeper) Close() error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.mu.Lock()
	links := []*link{k.link, k.lostLink, k.storeLink}
	k.link, k.lostLink, k.storeLink = nil, nil, nil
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
