package coldread

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// self returns a thread of this process, which acts as the broker.
func self() uint32 { return uint32(os.Getpid()) }

// mustNotFail reports whether a thread's read outlasts any outage. hasSlot is set if a slot is free.
func (p *Policy) mustNotFail(s *Segment, tid uint32, hasSlot bool) bool {
	r := &coldRead{Request: request(s), p: p, origin: Origin{Thread: tid}}
	r.observe()
	plan := decide(r.facts)
	return plan.silent == noLimit || (hasSlot && plan.withSlot == noLimit)
}

func (s *startups) open(o Opening, now time.Time) {
	if o.Segment == nil {
		o.Segment = new(Segment)
	}
	s.opened(self(), o, fileStamp{}, now)
}

func newStartups(k StartupTable) *startups {
	s := new(startups)
	s.inherit(k)
	return s
}

func newTable(t *testing.T) *session.Table {
	t.Helper()
	table, err := session.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = table.Close() })
	return table
}

// TestStartupContinuesWithProgress checks that a startup lasts as long as it makes progress, ends
// without progress, and resumes when the next segment is opened.
func TestStartupContinuesWithProgress(t *testing.T) {
	s, now := newStartups(nil), time.Now()
	progress := map[string]func(){
		"a segment": func() { s.open(Opening{}, now) },
		"an index":  func() { s.read(self(), 0, now) },
		"bytes":     func() { s.read(self(), 100, now) },
	}
	s.open(Opening{}, now)
	for range 10 {
		for what, do := range progress {
			now = now.Add(stallTimeout - time.Second)
			if !s.isStarting(self(), now) {
				t.Fatalf("it is over before %s", what)
			}
			do()
		}
	}
	if all := s.list(now); len(all) != 1 || all[0].SegmentsOpened != 11 || all[0].EvictedBytesRead != 1000 || now.Sub(all[0].Since) < 4*time.Hour {
		t.Errorf("it is said to be %+v", all)
	}
	served := s.trackWait(self(), now)
	if now = now.Add(100 * stallTimeout); !s.isStarting(self(), now) {
		t.Error("it ends while one of its reads waits")
	}
	served()
	if s.isStarting(self(), now) || len(s.list(now)) != 0 {
		t.Error("it does not end without progress")
	}
	s.open(Opening{}, now)
	if !s.isStarting(self(), now) {
		t.Error("the startup does not continue")
	}
}

// TestReadThatOutlivesAStartup checks that a read is counted once if it waits while a startup ends
// and begins again.
func TestReadThatOutlivesAStartup(t *testing.T) {
	s, now := newStartups(nil), time.Now()
	s.open(Opening{UsedFirst: true}, now)
	served := s.trackWait(self(), now)
	s.wrote(self(), now)
	s.open(Opening{}, now)
	served()
	if now = now.Add(2 * stallTimeout); s.isStarting(self(), now) {
		t.Error("the start does not end without progress")
	}
}

// TestStartupAfterHoursWithTheMetadata checks that hours without the cluster's controller, during
// which a broker has only its metadata, do not end the startup of its other partitions.
func TestStartupAfterHoursWithTheMetadata(t *testing.T) {
	s, now := newStartups(nil), time.Now()
	s.open(Opening{UsedFirst: true}, now)
	if now = now.Add(time.Hour); s.isStarting(self(), now) {
		t.Error("the start does not end without progress")
	}
	s.open(Opening{}, now)
	if !s.isStarting(self(), now) {
		t.Error("the start of the partitions does not count")
	}
	s.wrote(self(), now)
	s.open(Opening{}, now)
	if s.isStarting(self(), now) {
		t.Error("it starts once more")
	}
}

// TestStartupReadsMustNotFail checks which reads keep waiting after their timeout. If the broker
// has no serving file, a read may be a consumer's, and continues only with a slot. A renamed Iggy may
// read before it opens any segment for writing.
func TestStartupReadsMustNotFail(t *testing.T) {
	var opened, other Segment
	for _, tc := range []struct {
		kind   layout.Kind
		start  bool // the process has opened a segment
		of     *Segment
		placed bool
		want   bool
	}{
		{layout.Kafka, false, &opened, true, false},
		{layout.Kafka, true, &opened, false, true},
		{layout.Generic, false, &opened, true, false},
		{layout.Generic, true, &other, true, true},
		{layout.Generic, true, &other, false, false},
		{layout.Iggy, false, &opened, true, true},
		{layout.Iggy, false, &opened, false, false},
		{layout.Iggy, true, &opened, true, true},
		{layout.Iggy, true, &opened, false, true},
		{layout.Iggy, true, &other, false, true},
	} {
		p := newPolicy(t, tc.kind, nil)
		if tc.start {
			p.Opened(self(), Opening{Segment: &opened})
		}
		if got := p.mustNotFail(tc.of, self(), tc.placed); got != tc.want {
			t.Errorf("%+v: %v", tc, got)
		}
		if !tc.start {
			continue
		}
		if p.mustNotFail(tc.of, uint32(os.Getppid()), true) && tc.kind == layout.Kafka {
			t.Errorf("%s: another process waits for the start", tc.kind)
		}
		p.Wrote(self())
		if p.mustNotFail(tc.of, self(), true) {
			t.Errorf("%s: it waits after its start", tc.kind)
		}
	}
}

// TestStartupEndsWhenItsBrokerServes checks that the replacement of Kafka's serving file ends a
// startup, but not a startup that began afterwards.
func TestStartupEndsWhenItsBrokerServes(t *testing.T) {
	root := t.TempDir()
	p := newPolicy(t, layout.Kafka, nil)
	fd, err := os.Open(root)
	if err != nil {
		t.Fatal(err)
	}
	defer fd.Close()
	p.opt.Root = int(fd.Fd())
	serve := func() {
		t.Helper()
		name := filepath.Join(root, p.opt.Rules().ServingFile())
		if err := os.WriteFile(name+".tmp", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(name+".tmp", name); err != nil {
			t.Fatal(err)
		}
	}
	serve() // before
	p.Opened(self(), Opening{Segment: new(Segment)})
	if !p.Starting(self()) {
		t.Error("the file of an earlier process ends the start")
	}
	serve()
	if p.Starting(self()) || len(p.Startups()) != 0 {
		t.Error("the startup continues although the broker serves")
	}
}

// TestNewBrokerIsKnownByItsName checks that a server's first reads, before it has opened anything,
// wait without a slot. The reads of other programs, and of a server that serves, do not.
func TestNewBrokerIsKnownByItsName(t *testing.T) {
	root, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	inRoot := func(o *Options) { o.Root = int(root.Fd()) }
	p := newPolicy(t, layout.Iggy, inRoot)
	var s Segment
	if p.mustNotFail(&s, self(), false) {
		t.Error("another program's read waits without a slot")
	}
	comm, err := os.ReadFile("/proc/self/comm")
	if err == nil {
		err = os.WriteFile("/proc/self/comm", []byte("iggy-server"), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.WriteFile("/proc/self/comm", comm, 0) })
	if !p.mustNotFail(&s, self(), false) {
		t.Error("the server's first read fails")
	}
	creator := newPolicy(t, layout.Iggy, inRoot)
	creator.Opened(self(), Opening{Segment: new(Segment), Created: true})
	if !creator.mustNotFail(&s, self(), false) {
		t.Error("the first read of a server that has created a segment fails")
	}

	serving := filepath.Join(root.Name(), p.opt.Rules().ServingFile())
	if err := errors.Join(os.Mkdir(filepath.Dir(serving), 0o755), os.WriteFile(serving, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	if p.mustNotFail(&s, self(), true) || newPolicy(t, layout.Iggy, inRoot).mustNotFail(&s, self(), true) {
		t.Error("a server that serves is taken for one that starts")
	}
}

// TestStartupsOutliveATakeover checks that the next daemon knows which brokers are starting and since
// when, even if the previous daemon was an older binary that ended startups after a fixed time.
func TestStartupsOutliveATakeover(t *testing.T) {
	table, now := newTable(t), time.Now()
	newStartups(table).open(Opening{Created: true}, now)
	if second := newStartups(table); second.readsOnce(self(), now) || second.active.Load() != 0 {
		t.Error("a process that has created a segment is no broker, or is starting")
	}
	began := now.Add(-time.Hour)
	newStartups(table).open(Opening{}, began)
	third := newStartups(table)
	if all := third.list(now); len(all) != 1 || !all[0].Since.Equal(began) {
		t.Errorf("known is %+v, want a start since %v", all, began)
	}
	third.open(Opening{}, now)
	third.wrote(self(), now)
	last := newStartups(table)
	last.open(Opening{}, now)
	if last.active.Load() != 0 {
		t.Error("it starts once more")
	}
	p, err := processOfThread(self())
	if err != nil {
		t.Fatal(err)
	}
	table.SetStart(session.Startup{PID: p.pid, Born: p.started, Until: began}) // as older binaries left it
	if first := newStartups(table).list(now); len(first) != 1 || !first[0].Since.Equal(began.Add(-stallTimeout)) {
		t.Errorf("after the first version: %+v", first)
	}
	if kept := table.Starts(); len(kept) != 1 {
		t.Errorf("%d are kept", len(kept))
	}
}

// TestStartupsForAnOlderVersion checks that an older binary, which ends a startup at a fixed time,
// finds that time in the future at a takeover for as long as there is progress.
func TestStartupsForAnOlderVersion(t *testing.T) {
	table, now := newTable(t), time.Now()
	s := newStartups(table)
	s.open(Opening{}, now)
	for range 100 {
		now = now.Add(time.Minute)
		s.read(self(), 1, now)
		if kept := table.Starts(); len(kept) != 1 || kept[0].Until.Sub(now) < stallTimeout-time.Minute {
			t.Fatalf("at %v it finds %+v", now, kept)
		}
	}
}

// TestAdmitDecidesOnce checks that the decision on a startup never changes, and that a startup from
// before a takeover is reported as inherited.
func TestAdmitDecidesOnce(t *testing.T) {
	table := newTable(t)
	for _, inherited := range []bool{false, true} {
		p := newPolicy(t, layout.Kafka, func(o *Options) { o.Startups = table })
		calls := 0
		decide := func(pid uint32, was bool) bool {
			calls++
			if pid != self() || was != inherited {
				t.Errorf("called for process %d, inherited: %v, want %v", pid, was, inherited)
			}
			return inherited
		}
		p.Opened(self(), Opening{Segment: new(Segment)})
		for range 2 {
			if got := p.Admit(self(), decide); got != inherited || calls != 1 {
				t.Errorf("admitted: %v, called %d times", got, calls)
			}
		}
		if !p.Admit(1<<30, decide) {
			t.Error("a process that has ended is refused")
		}
	}
}
