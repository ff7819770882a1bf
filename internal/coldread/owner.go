package coldread

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
)

// owner is what a thread's process is known to be.
type owner uint8

const (
	unidentified  owner = iota // the process is hidden or has exited, or may be an unrecognized broker
	brokerProcess              // the process has opened a segment for writing
	otherProcess               // the process is known not to be the broker
)

// maxOlder is the number of results of writesSegments that are remembered.
const maxOlder = 4096

// identity describes the process of a thread.
type identity struct {
	owner      owner
	brokerRuns bool // a broker of the volume is known and has not exited
}

// identify finds out whether a thread of the given name belongs to the broker.
//
// A broker is recognized when it opens a segment for writing. Before that, Iggy already reads, and only
// its name tells. A broker that is older than the daemon may have opened its segments unnoticed, if the
// previous daemon could not pass on what it knew.
func (p *Policy) identify(tid uint32, name string) identity {
	process, found, isBroker, brokerRuns := p.current().lookUp(tid, time.Now())
	id := identity{brokerRuns: brokerRuns}
	rules := p.opt.Rules()
	isOlder := process.started < p.created

	switch {
	case !found:
	case rules != nil && rules.Program() != "" && linux.ThreadName(process.pid) == rules.Program():
		p.startups.named(tid, p.servingStamp(), time.Now())
		id.owner = brokerProcess
	case isBroker:
		id.owner = brokerProcess
	case rules != nil && rules.ServesClients(name):
	case isOlder && p.startups.wroteUnnoticed(process):
	default:
		id.owner = otherProcess
	}
	return id
}

// lookUp returns a thread's process, and whether it is a known broker. brokerRuns may be a second old.
func (s *startups) lookUp(tid uint32, now time.Time) (_ process, found, isBroker, brokerRuns bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if now.Sub(s.pruned) > time.Second {
		s.forgetExited()
		s.pruned = now
	}
	p, found := s.processOf(tid, now)
	return p, found, s.brokers[p] != nil, len(s.brokers) > 0
}

// wroteUnnoticed caches writesSegments. The answer stays valid, because the daemon sees later opens.
func (s *startups) wroteUnnoticed(p process) bool {
	s.mu.Lock()
	writes, known := s.older[p]
	s.mu.Unlock()
	if known {
		return writes
	}

	writes = writesSegments(p.pid) // without the lock, because a process may have many descriptors

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.older == nil || len(s.older) >= maxOlder {
		s.older = map[process]bool{}
	}
	s.older[p] = writes
	return writes
}

// writesSegments reports whether a process has a segment open for writing, or cannot be inspected. It
// does not touch the files.
func writesSegments(pid uint32) bool {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	links, err := os.ReadDir(dir)
	if err != nil {
		return true
	}

	for _, link := range links {
		target, err := os.Readlink(filepath.Join(dir, link.Name()))
		if os.IsPermission(err) {
			return true
		}
		_, suffix, ok := segment.ParseBaseOffset(filepath.Base(target))
		if !ok || suffix != bucket.LogSuffix {
			continue
		}

		// The mode of the link is the access mode of the descriptor.
		info, err := link.Info()
		if err == nil && info.Mode()&0o200 != 0 {
			return true
		}
	}
	return false
}

// BrokerPID returns the broker's process id, or 0 if the broker is not running or is hidden. Of
// several running processes that have opened a segment for writing, it returns the oldest JVM.
func (p *Policy) BrokerPID() int {
	running := slices.DeleteFunc(p.startups.processes(), func(one process) bool { return !one.alive() })
	if len(running) == 0 {
		return 0
	}

	slices.SortFunc(running, func(a, b process) int { return cmp.Compare(a.started, b.started) })
	jvm := slices.IndexFunc(running, hasKafkasName)
	return int(running[max(jvm, 0)].pid)
}
