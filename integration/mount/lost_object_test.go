//go:build system

package mount

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/metrics/status"
)

// loseObjects removes the objects of a topic's segments from the store.
func loseObjects(p *fixture.Plain, topic string) (putBack func()) {
	p.T.Helper()
	objects, err := p.Store.Objects("/"+topic+"-0", ".log")
	p.Must(err)
	if len(objects) == 0 {
		p.T.Fatalf("%s has no objects", topic)
	}

	aside := p.T.TempDir()
	for key := range objects {
		p.Must(os.Rename(filepath.Join(p.Store.Root, key), filepath.Join(aside, filepath.Base(key))))
	}
	return func() {
		for key := range objects {
			p.Must(os.Rename(filepath.Join(aside, filepath.Base(key)), filepath.Join(p.Store.Root, key)))
		}
	}
}

// awaitBlocked waits until the broker's call has found its object missing twice more, and checks that the
// status names the segment and the way out.
func awaitBlocked(k *fakeKafka, name string) {
	p := k.p
	p.T.Helper()
	s := fullStatus(p)
	want := s.FailedReads.Blocked.Reads + 2
	p.Eventually("the status reports a blocked thread", func() bool {
		if k.hasReturned() {
			p.T.Fatalf("the call has not waited for the object: %v", k.result().Errno)
		}
		s = fullStatus(p)
		return s.FailedReads.Blocked.Reads >= want
	})

	i := slices.IndexFunc(s.Problems, func(found status.Problem) bool { return found.Code == "reads-fail" })
	if i < 0 {
		p.T.Fatalf("the status has the problems %+v", s.Problems)
	}
	text := s.Problems[i].Problem + "; " + s.Problems[i].Fix
	for _, words := range []string{"waits for", name, "an object is missing", "once the object is back", "do not delete the topic"} {
		if !strings.Contains(text, words) {
			p.T.Errorf("the status lacks %q: %s", words, text)
		}
	}
}

// Kafka takes its log directory offline if the cleaner gets an error.
func TestCleanerWaitsForALostObject(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "a")
	p.Mount()
	name := p.SegmentsIn("a")[1]
	kafka := startKafka(p)
	kafka.serve()
	p.Evict()
	kafka.awaitDirect(true, name)
	putBack := loseObjects(p, "a")

	const off, size = 20000, 50000
	read := brokerCall{Thread: otherThread, Op: "read", Path: name, Off: off, Data: make([]byte, size)}
	kafka.begin(read)
	if r := kafka.result(); r.Errno != unix.EIO {
		t.Errorf("a thread that survives an error has got %v", r.Errno)
	}

	read.Thread = cleanerThread
	kafka.begin(read)
	awaitBlocked(kafka, name)
	p.KillDaemon()
	awaitBlocked(kafka, name)

	putBack()
	if r := kafka.result(); r.Errno != 0 || !bytes.Equal(r.Data, p.Logs[name][off:off+size]) {
		t.Errorf("the cleaner has got %d other bytes: %v", len(r.Data), r.Errno)
	}
}

// Kafka also takes its log directory offline if a truncation fails.
func TestTruncationWaitsForALostObject(t *testing.T) {
	threads := map[string]string{"follower": fetcherThread, "handler": handlerThread} // by topic
	inBothWriteModes(t, []string{"follower", "handler"}, func(p *fixture.Plain) {
		kafka := startKafka(p)
		kafka.serve()
		p.Evict()

		for topic, thread := range threads {
			all := p.SegmentsIn(topic)
			name := all[len(all)-2]
			size := 3 * len(p.Logs[name]) / batchesPerSegment
			putBack := loseObjects(p, topic)
			kafka.deleteSegments(all[len(all)-1])

			truncate := brokerCall{Thread: otherThread, Op: "truncate", Path: name, Off: int64(size)}
			kafka.begin(truncate)
			if r := kafka.result(); r.Errno != unix.EIO {
				p.T.Errorf("a thread that survives an error has got %v", r.Errno)
			}

			truncate.Thread = thread
			kafka.begin(truncate)
			awaitBlocked(kafka, name)

			putBack()
			if r := kafka.result(); r.Errno != 0 {
				p.T.Fatalf("the truncation of %s has failed: %v", name, r.Errno)
			}
			p.Logs[name] = p.Logs[name][:size]
			kafka.verify(name)
		}
	})
}
