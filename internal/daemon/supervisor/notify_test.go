package supervisor

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A fakeSystemd reads NOTIFY_SOCKET as systemd does: it keeps several descriptors under one name,
// and closes those that come with BARRIER=1.
type fakeSystemd struct {
	conn *net.UnixConn
	wait sync.WaitGroup

	mu       sync.Mutex
	kept     []string // name=content
	received []string
	silent   bool // it reads messages, but closes no descriptor of BARRIER=1
	hold     []int
}

func startSystemd(t *testing.T, address string) *fakeSystemd {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: address, Net: "unixgram"})
	check(t, err)
	s := &fakeSystemd{conn: conn}
	s.wait.Go(s.serve)
	t.Cleanup(func() {
		check(t, conn.Close())
		s.wait.Wait()
		for _, fd := range s.hold {
			closeFD(fd)
		}
	})
	return s
}

func (s *fakeSystemd) serve() {
	buf, oob := make([]byte, 4096), make([]byte, 256)
	for {
		n, oobn, _, _, err := s.conn.ReadMsgUnix(buf, oob)
		if err != nil {
			return
		}
		controls, _ := unix.ParseSocketControlMessage(oob[:oobn])
		fd := -1
		for _, c := range controls {
			if fds, err := unix.ParseUnixRights(&c); err == nil {
				fd = fds[0]
			}
		}
		s.receive(string(buf[:n]), fd)
	}
}

func (s *fakeSystemd) receive(text string, fd int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text = strings.ReplaceAll(text, "\n", " ")
	s.received = append(s.received, text)
	_, rest, _ := strings.Cut(text, "FDNAME=")
	name, _, _ := strings.Cut(rest, " ")
	switch {
	case strings.HasPrefix(text, "FDSTOREREMOVE=1"):
		s.kept = slices.DeleteFunc(s.kept, func(k string) bool { return strings.HasPrefix(k, name+"=") })
	case strings.HasPrefix(text, "FDSTORE=1"):
		content, _ := readFD(fd)
		s.kept = append(s.kept, name+"="+content)
	case s.silent && fd >= 0:
		s.hold = append(s.hold, fd)
		return
	}
	closeFD(fd)
}

func (s *fakeSystemd) has() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.kept, " ")
}

func (s *fakeSystemd) hasReceived(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.received, text)
}

// waitForMessage waits until a message has arrived.
func (s *fakeSystemd) waitForMessage(t *testing.T, text string) {
	t.Helper()
	wait.Eventually(t, text+" at the service manager", func() bool { return s.hasReceived(text) })
}

func connect(t *testing.T, env map[string]string) *Keeper {
	t.Helper()
	k, err := Connect(func(name string) string { return env[name] })
	check(t, err)
	t.Cleanup(func() { check(t, k.Close()) })
	return k
}

func put(t *testing.T, k *Keeper, name, content string) {
	t.Helper()
	check(t, putContent(k, name, content))
}

// Under systemd, descriptors are in its store when Put returns, the store's limit applies, and
// notifications arrive.
func TestSystemd(t *testing.T) {
	addresses := map[string]string{
		"path":     filepath.Join(t.TempDir(), "notify"),
		"abstract": "@tierfs-holder-test-" + ownPID(),
	}
	for kind, address := range addresses {
		t.Run(kind, func(t *testing.T) {
			systemd := startSystemd(t, address)
			k := connect(t, map[string]string{
				"NOTIFY_SOCKET": address, "FDSTORE": "2", "WATCHDOG_USEC": "3000000", "WATCHDOG_PID": ownPID(),
			})
			if k.Kind() != Systemd || k.PID() != os.Getppid() || k.BeatEvery() != 1500*time.Millisecond {
				t.Errorf("kind %s, pid %d, beats every %v", k.Kind(), k.PID(), k.BeatEvery())
			}
			check(t, k.Ready())
			put(t, k, "a", "1")
			put(t, k, "b", "2")
			put(t, k, "a", "3")
			if got := systemd.has(); got != "b=2 a=3" {
				t.Errorf("when Put has returned, systemd keeps %s", got)
			}
			if err := putContent(k, "c", "4"); !errors.Is(err, ErrFull) {
				t.Errorf("put of a third one: %v", err)
			}
			check(t, k.Drop("b"))
			put(t, k, "c", "4")
			if got := systemd.has(); got != "a=3 c=4" {
				t.Errorf("systemd keeps %s", got)
			}
			check(t, k.Beat())
			check(t, k.Stopping())
			for _, text := range []string{"READY=1", "WATCHDOG=1", "STOPPING=1", "FDSTORE=1 FDNAME=a FDPOLL=0"} {
				systemd.waitForMessage(t, text)
			}
			if err := k.Adopt([]string{"x"}, nil); err == nil {
				t.Error("adopted in addition to systemd")
			}
		})
	}
}

// The descriptors have left systemd's store when DropAll returns.
func TestDropAllWaitsForSystemd(t *testing.T) {
	address := filepath.Join(t.TempDir(), "notify")
	systemd := startSystemd(t, address)
	k := connect(t, map[string]string{"NOTIFY_SOCKET": address, "FDSTORE": "2"})
	put(t, k, "a", "1")
	put(t, k, "b", "2")

	check(t, k.DropAll())

	systemd.mu.Lock()
	defer systemd.mu.Unlock()
	if last := systemd.received[len(systemd.received)-1]; len(systemd.kept) > 0 || last != "BARRIER=1" {
		t.Errorf("systemd keeps %q, and its last message is %q", systemd.kept, last)
	}
}

// Put fails if the service manager does not confirm it, and keeps the old descriptor.
func TestSystemdDoesNotRespond(t *testing.T) {
	address := filepath.Join(t.TempDir(), "notify")
	systemd := startSystemd(t, address)
	k := connect(t, map[string]string{"NOTIFY_SOCKET": address, "FDSTORE": "2"})
	put(t, k, "a", "1")
	k.notify.timeout = 50 * time.Millisecond // only for the message that gets no response
	systemd.mu.Lock()
	systemd.silent = true
	systemd.mu.Unlock()
	if err := putContent(k, "a", "2"); !errors.Is(err, ErrNotTaken) {
		t.Errorf("put: %v", err)
	}
	if got, err := getContent(k, "a"); got != "1" || err != nil {
		t.Errorf("kept: %s, %v", got, err)
	}
	check(t, os.Remove(address))
	if err := putContent(k, "b", "2"); !errors.Is(err, unix.ENOENT) {
		t.Errorf("put without a service manager: %v", err)
	}
	if err := k.Ready(); !errors.Is(err, unix.ENOENT) {
		t.Errorf("ready without a service manager: %v", err)
	}
}

// A service manager without an fd store gets only the messages about the daemon's state.
func TestPlainNotify(t *testing.T) {
	address := filepath.Join(t.TempDir(), "notify")
	systemd := startSystemd(t, address)
	k := connect(t, map[string]string{"NOTIFY_SOCKET": address})
	if k.Kind() != None || k.PID() != 0 || k.BeatEvery() != 0 {
		t.Errorf("kind %s, pid %d, beats every %v", k.Kind(), k.PID(), k.BeatEvery())
	}
	put(t, k, "a", "1")
	check(t, k.Drop("a"))
	check(t, k.Ready())
	check(t, k.Stopping())
	systemd.waitForMessage(t, "STOPPING=1")
	systemd.mu.Lock()
	defer systemd.mu.Unlock()
	if got := strings.Join(systemd.received, " "); got != "READY=1 STOPPING=1" {
		t.Errorf("the service manager heard %s", got)
	}
}

// Without a supervisor the calls succeed, and descriptors are kept in this process.
func TestNoSupervisor(t *testing.T) {
	k := connect(t, nil)
	put(t, k, "a", "1")
	put(t, k, "a", "2")
	put(t, k, "b", "3")
	check(t, k.Drop("b"))
	check(t, errors.Join(k.Drop("b"), k.Ready(), k.Beat(), k.Stopping()))
	if got, err := getContent(k, "a"); got != "2" || err != nil {
		t.Errorf("kept: %s, %v", got, err)
	}
	if _, ok := k.Take("b"); ok || k.Kind() != None || len(k.Names()) != 1 {
		t.Errorf("kind %s, kept %v", k.Kind(), k.Names())
	}
	select {
	case <-k.Lost():
		t.Error("the loss was not reported")
	default:
	}
}

// Malformed and reserved names are refused, and the length of all names together is
// bounded.
func TestNames(t *testing.T) {
	k := connect(t, nil)
	for _, name := range []string{"", "a:b", "a b", "a\nb", "ä", "holder", "daemon", strings.Repeat("x", maxName+1)} {
		if err := putContent(k, name, ""); !errors.Is(err, errName) {
			t.Errorf("put of %q: %v", name, err)
		}
	}
	n, long := 0, strings.Repeat("x", maxName-4)
	for ; n < 1000; n++ {
		if err := putContent(k, long+strconv.Itoa(1000+n), ""); errors.Is(err, ErrFull) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if length := n * (maxName + 1); length > maxNames+1 || length < maxNames-maxName {
		t.Errorf("%d names are kept, %d bytes", n, length)
	}
	put(t, k, long+"1000", "again")
}
