package coldread

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// A starting broker decides from its reads which segments are valid. An error or a gap makes it
// truncate the log, and so does a file that it cannot create. Its reads therefore wait for the
// store for as long as the startup lasts, regardless of the settings.
//
// A startup begins when a process opens a segment for writing that it has not created. Iggy may read
// first, so it also begins when a process with the broker's name reads evicted data. A startup ends when
// one of the following happens:
//
//   - The process writes to a segment.
//   - The broker signals that it is serving ([layout.Broker.ServingFile]), which an idle broker
//     also does.
//   - The process has made no progress for stallTimeout. It has opened no segment or index and read
//     no evicted data, and no read is waiting.
//
// Kafka first opens, recovers and writes the cluster metadata. It loads its other partitions once
// it knows them, which may be much later. Neither a write of the metadata nor that delay ends the
// startup of the other partitions.

// Opening describes a segment that a thread opens for writing.
type Opening struct {
	Segment *Segment
	Created bool // the process has just created the segment
	// UsedFirst is set if the broker uses the segment's partition before it loads the others
	// ([layout.Broker.UsedFirst]).
	UsedFirst bool
}

// Opened records that a thread has opened a segment for writing. Its process then counts as a
// broker. The broker is starting unless it has created this segment and all that it opened before.
func (p *Policy) Opened(tid uint32, o Opening) {
	if tid == 0 && p.isKafka() {
		p.kafkas.sawHidden.Store(true)
	}
	p.startups.opened(tid, o, p.servingStamp(), time.Now())
}

// OpenedSidecar records that a thread has opened an index or snapshot of a partition that is not
// used first. That counts as progress of its startup.
func (p *Policy) OpenedSidecar(tid uint32) { p.startups.read(tid, 0, time.Now()) }

// AnyStarting reports whether any broker is starting, in which case the caller must report writes
// with Wrote. It costs one atomic load, and is nearly always false.
func (p *Policy) AnyStarting() bool { return p.startups.active.Load() != 0 }

// Wrote records that a thread writes to a segment of a partition that is not used first, which
// means that its process is serving. A tid of 0 stands for the kernel's write-back. A volume has
// only one broker, so such a write is attributed to the broker that is starting.
func (p *Policy) Wrote(tid uint32) { p.startups.wrote(tid, time.Now()) }

// Starting reports whether a thread's process is a broker whose startup has not ended. Such a
// broker has opened segments for writing, which includes the cluster metadata, and may have to
// create files and write a little to recover them. The call costs one atomic load while no broker
// is starting. It returns false if tid is 0.
func (p *Policy) Starting(tid uint32) bool { return p.current().isStarting(tid, time.Now()) }

// Startups returns the startups that are in progress, oldest first.
func (p *Policy) Startups() []status.BrokerStart {
	all := p.current().list(time.Now())
	slices.SortFunc(all, func(a, b status.BrokerStart) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.PID, b.PID))
	})
	return all
}

// StartupRate returns the bytes of evicted data per second of the last startup that has read enough to tell, or 0.
func (p *Policy) StartupRate() int64 { return p.current().rate.Load() }

// StartupThreads returns the number of different names with a prefix among the threads of the starting brokers.
func (p *Policy) StartupThreads(prefix string) int {
	names := map[string]bool{}
	for _, startup := range p.Startups() {
		for _, tid := range threadsOf(uint32(startup.PID), func(name string) bool { return strings.HasPrefix(name, prefix) }) {
			names[linux.ThreadName(tid)] = true
		}
	}
	return len(names)
}

// Admit reports whether a thread's process may continue its startup. It calls decide once for each
// process, with its PID. inherited is set if the startup began before this policy was created. For
// a process that has exited, Admit returns true without a decision.
func (p *Policy) Admit(tid uint32, decide func(pid uint32, inherited bool) bool) bool {
	return p.startups.admit(tid, decide)
}

// fileStamp identifies a version of the serving file, which a broker replaces once it is serving.
type fileStamp struct {
	known bool
	inode uint64 // 0 if the file does not exist
	mtime unix.Timespec
	// serves is set if the file exists although the broker removes it before it loads any partition.
	serves bool
}

// servingStamp returns the current stamp of the serving file. It returns the zero value if the
// broker has no such file or the stat fails.
func (p *Policy) servingStamp() fileStamp {
	rules := p.opt.Rules()
	if rules == nil || rules.ServingFile() == "" {
		return fileStamp{}
	}
	var st unix.Stat_t
	switch err := linux.Stat(p.opt.Root, rules.ServingFile(), &st); {
	case errors.Is(err, unix.ENOENT):
		return fileStamp{known: true}
	case err != nil:
		return fileStamp{}
	}
	return fileStamp{known: true, inode: st.Ino, mtime: st.Mtim, serves: path.Dir(rules.ServingFile()) == rules.WipedDir()}
}

// current ends the startups of brokers that are serving by now, and returns p.startups. It costs
// one atomic load while no broker is starting.
func (p *Policy) current() *startups {
	if p.AnyStarting() {
		p.startups.endServing(p.servingStamp())
	}
	return &p.startups
}

// readsOnce reports whether a thread reads data that is unlikely to be needed again soon. That is
// the case if its process is not a broker, or is a broker that is starting.
func (p *Policy) readsOnce(tid uint32) bool {
	return tid != 0 && p.current().readsOnce(tid, time.Now())
}

// certainty says whether a broker's startup depends on a read.
type certainty uint8

const (
	excluded certainty = iota
	possible           // the read may also be a consumer's, or another program's
	certain
)

// startupNeeds returns whether a broker's startup depends on a thread's read.
func (p *Policy) startupNeeds(tid uint32, id identity) certainty {
	rules := p.opt.Rules()
	starting := p.startups.isStarting(tid, time.Now())

	switch {
	case starting && rules != nil && rules.ServingFile() != "":
		return certain
	case starting:
		return possible
	case rules != nil && rules.ReadsAllAtStartup() && id.owner != brokerProcess: // its program may have been renamed
		return possible
	}
	return excluded
}
