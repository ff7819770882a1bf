//go:build nightly

package tiering

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// change is a modification of an evicted segment through a handle that was opened before the
// eviction. It returns the segment's expected contents.
type change struct {
	topic string
	// damages is set if no broker makes the change, so that the object stays.
	damages bool
	make    func(p *fixture.Plain, file *os.File, data []byte) []byte
}

var changes = []change{
	// Like a follower, delete the later segments, truncate, and append again.
	{"cut", false, func(p *fixture.Plain, file *os.File, data []byte) []byte {
		for _, start := range p.BaseOffsets[1:] {
			p.DeleteLog(fmt.Sprintf("cut-0/%020d.log", start))
			p.Must(os.Remove(p.View(fmt.Sprintf("cut-0/%020d.index", start))))
			delete(p.Logs, fmt.Sprintf("cut-0/%020d.log", start))
		}
		at := 0
		for range 3 { // batches
			at += 12 + int(data[at+9])<<16 + int(data[at+10])<<8 + int(data[at+11])
		}
		more, _, _ := segmenttest.Kafka(15, 4, 5, 700)
		p.Must(file.Truncate(int64(at)))
		_, err := file.WriteAt(more, int64(at))
		p.Must(err)
		return append(data[:at:at], more...)
	}},
	{"written", true, func(p *fixture.Plain, file *os.File, data []byte) []byte {
		_, err := file.WriteAt([]byte("not what it was"), 3000)
		p.Must(err)
		copy(data[3000:], "not what it was")
		return data
	}},
	{"emptied", true, func(p *fixture.Plain, file *os.File, data []byte) []byte {
		p.Must(file.Truncate(0))
		_, err := file.WriteAt(data[:1000], 0)
		p.Must(err)
		return data[:1000]
	}},
	{"opened", true, func(p *fixture.Plain, file *os.File, data []byte) []byte {
		again, err := os.OpenFile(file.Name(), os.O_RDWR|os.O_TRUNC, 0)
		p.Must(err)
		p.Must(again.Close())
		return nil
	}},
}

// TestChangedWhileEvicted modifies evicted segments, and checks their contents immediately and after
// a restart. A follower's truncation deletes the object. The other changes are damage, which
// `tierfs evict` repairs. In the end, the store has exactly the live uploads.
func TestChangedWhileEvicted(t *testing.T) {
	t.Parallel()
	var topics []string
	for _, c := range changes {
		topics = append(topics, c.topic)
	}
	p := fixture.NewPlain(t, fixture.FSStore(t), "[retention]\ndelete_grace = \"1 s\"\n", topics...)
	p.Mount()
	const first = "-0/00000000000000000000"
	open := map[string]*os.File{}
	for _, topic := range topics {
		file, err := os.OpenFile(p.View(topic+first+".log"), os.O_RDWR, 0)
		p.Must(err)
		defer file.Close() // may already be closed
		open[topic] = file
	}
	p.Evict()
	old, err := p.Store.Objects("/00000000000000000000-", ".log")
	p.Must(err)
	if len(old) != len(changes) {
		t.Fatalf("objects of the segments to be changed: %v", old)
	}
	originals := map[string][]byte{} // of the damaged segments
	for _, c := range changes {
		name := c.topic + first
		if c.damages {
			originals[name+".log"] = p.Logs[name+".log"]
		}
		if _, err := os.Lstat(p.Path(name + ".remote")); err != nil {
			t.Fatalf("%s is not evicted: %v", name, err)
		}
		p.Logs[name+".log"] = c.make(p, open[c.topic], append([]byte(nil), p.Logs[name+".log"]...))
		p.VerifySegment(name + ".log")
		p.Must(open[c.topic].Close())
	}
	p.Stop()
	p.Mount()
	for name := range p.Logs {
		p.VerifySegment(name)
	}

	p.Eventually("the status reports the damage", func() bool { return len(p.Status().Damaged) == len(originals) })
	if r, err := p.Daemon.Run(p.Ctx, "status", "--check", "--json", p.BackingDir); err != nil || !strings.Contains(r.Stdout, "segments-damaged") {
		t.Errorf("status: %+v, %v", r, err)
	}
	if out := p.Evict(); !strings.Contains(out, fmt.Sprintf("repaired %d segments", len(originals))) {
		t.Errorf("evict: %s", out)
	}
	maps.Copy(p.Logs, originals)

	p.Eventually("the store has exactly the live objects", func() bool {
		ok, err := exactly(p.Store, p.Path("")+"/.")
		p.Must(err)
		return ok
	})
	now, err := p.Store.Objects("/", ".log")
	p.Must(err)
	for key := range old {
		if _, stays := now[key]; stays == strings.Contains(key, "/cut-0/") {
			t.Errorf("%s is still in the store: %v", key, stays)
		}
	}
	for name := range p.Logs {
		p.VerifySegment(name)
	}
}
