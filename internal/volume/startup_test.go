package volume

import (
	"context"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/coldread"
)

// starter is a thread of a starting broker, with the files that it opens.
type starter struct {
	*world
	tid               uint32
	ctx               context.Context
	log, other, index *File
}

func newStarter(t *testing.T, tune func(*Options)) *starter {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	s := &starter{world: newWorld(t, 2), tid: uint32(unix.Gettid())}
	if tune != nil {
		s.tune = tune
		s.reopen()
	}
	s.ctx = coldread.WithCaller(t.Context(), s.tid)
	for name, f := range map[string]**File{name(0): &s.log, name(s.starts[1]): &s.other, segment.FormatBaseOffset(0) + ".index": &s.index} {
		*f = s.file("t-0", name)
	}
	return s
}

// file looks a name up, as the kernel does before it opens a file.
func (s *starter) file(dir, name string) *File {
	s.t.Helper()
	e, err := s.v.Namespace.Lookup(s.dir(dir), name)
	s.do(err)
	s.t.Cleanup(e.File.Release)
	return e.File
}

func (s *starter) mustWrite(ctx context.Context, f *File) {
	s.t.Helper()
	done, err := f.Mutate(ctx, Mutation{Kind: Write})
	s.do(err)
	done()
}

// replace replaces a file as brokers do with their checkpoints.
func (s *starter) replace(dir, name string) {
	s.t.Helper()
	d := s.dir(dir)
	fd, e, err := s.v.Namespace.Create(d, name+".tmp", unix.O_RDWR, 0o600)
	s.do(err)
	e.File.OpenedBy(s.tid, true)
	s.mustWrite(s.ctx, e.File)
	s.do(unix.Close(fd))
	s.do(s.v.Namespace.Rename(d, name+".tmp", d, name, 0))
	e.File.Release()
}

func (s *starter) want(starting bool, when string) {
	s.t.Helper()
	if s.v.Cold.Starting(s.tid) != starting || len(s.v.Cold.Startups()) != 0 != starting {
		s.t.Errorf("%s: starting is %v, want %v", when, !starting, starting)
	}
}

// The reads of a starting broker wait indefinitely, until the broker writes to a segment.
func TestReadsOfABrokerThatStarts(t *testing.T) {
	for what, tid := range map[string]func(*starter) uint32{
		"its thread": func(s *starter) uint32 { return s.tid },
		"the kernel": func(*starter) uint32 { return 0 },
	} {
		runInBubble(t, "writes of "+what, func(t *testing.T) {
			s := newStarter(t, nil)
			s.index.OpenedBy(s.tid, false)
			s.want(false, "an index was opened")
			s.log.OpenedBy(s.tid, false)
			s.want(true, "a segment was opened")
			s.mustWrite(s.ctx, s.index)
			s.want(true, "an index was written")
			s.mustWrite(coldread.WithCaller(t.Context(), tid(s)), s.log)
			s.want(false, "a segment was written")
			s.other.OpenedBy(s.tid, false)
			s.want(false, "a segment was opened later")
		})
	}
	runInBubble(t, "another process", func(t *testing.T) {
		s := newStarter(t, nil)
		s.log.OpenedBy(uint32(unix.Getppid()), false)
		s.mustWrite(s.ctx, s.log)
		if s.v.Cold.Starting(s.tid) || len(s.v.Cold.Startups()) != 1 {
			t.Error("another process's write ended the startup, or this thread is starting")
		}
	})
}

// An idle Kafka writes to no segment. Its startup ends when it writes its high watermarks, because
// a failed startup writes all the other files too.
func TestStartupOfAnIdleBroker(t *testing.T) { bubble(t, testStartupOfAnIdleBroker) }

func testStartupOfAnIdleBroker(t *testing.T) {
	s := newStarter(t, nil)
	s.log.OpenedBy(s.tid, false)
	for _, name := range []string{"recovery-point-offset-checkpoint", "log-start-offset-checkpoint", ".kafka_cleanshutdown"} {
		s.replace(".", name)
		s.want(true, name+" was written")
	}
	s.replace("t-0", "replication-offset-checkpoint")
	s.want(true, "a file was written in a partition")
	s.replace(".", "replication-offset-checkpoint")
	s.want(false, "the high watermarks were written")
	s.other.OpenedBy(s.tid, false)
	s.want(false, "a segment was opened later")
}

// A broker that loads an empty partition first creates a segment before it opens an existing one.
func TestStartupWithAnEmptyPartition(t *testing.T) { bubble(t, testStartupWithAnEmptyPartition) }

func testStartupWithAnEmptyPartition(t *testing.T) {
	s := newStarter(t, nil)
	s.log.OpenedBy(s.tid, true)
	s.mustWrite(s.ctx, s.log)
	s.want(false, "a segment was made")
	s.other.OpenedBy(s.tid, false)
	s.want(true, "a segment was opened")
	s.log.OpenedBy(s.tid, true)
	s.want(true, "another one was made")
	s.mustWrite(s.ctx, s.log)
	s.other.OpenedBy(s.tid, false)
	s.want(false, "a segment was written")
}

// A broker opens, recovers and writes the cluster's metadata before it loads its partitions. Its
// startup begins with the metadata, and no write of the metadata ends it.
func TestMetadataBeforeAStartup(t *testing.T) { bubble(t, testMetadataBeforeAStartup) }

func testMetadataBeforeAStartup(t *testing.T) {
	s := newStarter(t, nil)
	metadata := s.metadata()
	metadata.OpenedBy(s.tid, false)
	s.want(true, "the metadata was opened")
	s.mustWrite(s.ctx, metadata)
	s.mustWrite(coldread.WithCaller(t.Context(), 0), metadata)
	s.want(true, "the metadata was written")
	s.log.OpenedBy(s.tid, false)
	s.mustWrite(s.ctx, metadata)
	s.want(true, "it was written again")
	s.mustWrite(s.ctx, s.log)
	s.want(false, "a segment was written")
	s.other.OpenedBy(s.tid, false)
	s.want(false, "a segment was opened later")
}

// A write-back of an earlier process's data does not end the startup if it arrives before the
// broker loads its partitions.
func TestWritebackBeforeAStartup(t *testing.T) { bubble(t, testWritebackBeforeAStartup) }

func testWritebackBeforeAStartup(t *testing.T) {
	s := newStarter(t, nil)
	s.metadata().OpenedBy(s.tid, false)
	s.mustWrite(coldread.WithCaller(t.Context(), 0), s.log)
	s.want(false, "a write-back arrived")
	s.log.OpenedBy(s.tid, false)
	s.want(true, "a segment was opened")
	s.mustWrite(s.ctx, s.log)
	s.want(false, "a segment was written")
	s.other.OpenedBy(s.tid, false)
	s.want(false, "a segment was opened later")
}

// metadata creates the cluster's metadata partition with one segment, and returns the segment.
func (s *starter) metadata() *File {
	s.mkdir("__cluster_metadata-0")
	fd, e, err := s.v.Namespace.Create(s.dir("__cluster_metadata-0"), name(0), unix.O_RDWR, 0o600)
	s.do(err)
	s.t.Cleanup(func() { s.do(unix.Close(fd)); e.File.Release() })
	return e.File
}
