//go:build nightly

package iggy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Iggy's own proposal for tiered storage has a table of failures and their required outcomes.
// tierfs has a test for each row:
//
//	the store is unreachable during an upload or a cold poll      TestFailures
//	an object is missing                                          TestFailures
//	a topic is deleted during an upload                           TestFailures
//	the cache's disk is full                                      TestFailures
//	a node restarts                                               TestFailures, TestStartWaitsForTheStore
//	a node dies during an upload, or lags behind the others       TestThreeNodes
//	the write-ahead log has a link to a segment                   TestLinkedSegmentsAreUploaded
//	a crash between the marker, the unlink and the fsync          the crash tests of package volume
//	the store's clock is skewed                                   TestSkew in internal/objstore/s3

// failures is a mount on which things go wrong. Each stage has a topic of its own.
type failures struct {
	*mounted
	topic int
	disk  string // of the cache
}

// TestFailures checks that no data is lost or returned incorrectly when the store, an object or the
// cache's disk fails under a server.
func TestFailures(t *testing.T) {
	for _, persisted := range []bool{false, true} {
		t.Run(fmt.Sprint("persisted ", persisted), func(t *testing.T) {
			t.Parallel()
			disk := tiertest.Disk(t, 64<<20, 5)
			// The timeout lets reads succeed on a busy machine, and twice that is less than PollLimit.
			m := newMounted(t, iggyserver.Config{Persisted: persisted}, "", "[fetch]\ntimeout = \"4 s\"\n[retention]\ndelete_grace = \"0 s\"\n"+
				fmt.Sprintf("[cache]\npath = %q\nsize_percent = 100\n", filepath.Join(disk, "cache")))
			m.serve()
			for i, stage := range []struct {
				name string
				run  func(*failures)
			}{
				{"no store during an upload", (*failures).noUpload}, {"no store during a cold poll", (*failures).noPoll}, {"an object is missing", (*failures).noObject},
				{"a deletion during an upload", (*failures).recreated}, {"a full cache", (*failures).fullCache}, {"a restart", (*failures).restarted},
			} {
				f := &failures{m, i + 1, disk}
				if !t.Run(stage.name, func(t *testing.T) {
					m.t = t
					m.do(iggyserver.Request{Do: "create", Topic: f.topic})
					stage.run(f)
				}) {
					return
				}
			}
			m.t = t
			m.stop()
		})
	}
}

// noUpload checks that while uploads fail, producers and consumers continue, nothing is evicted,
// and the status reports the stall. Uploads then resume automatically.
func (f *failures) noUpload() {
	f.store.refuses.Store(true)
	f.send(f.topic, 4500)
	wait.Eventually(f.t, "uploads are stalled", func() bool {
		s, err := f.daemon.Status(f.ctx)
		f.must(err)
		return s.UploadStalled
	})
	f.wantAll(f.topic, 0, 4500)
	if got := f.evicted(); got != 0 {
		f.t.Errorf("%d segments are evicted", got)
	}
	f.store.refuses.Store(false)
	f.allEvicted(4500)
}

// noPoll checks that a poll of an evicted segment returns no messages during an outage, and all of
// them afterwards. Local data stays readable and writable.
func (f *failures) noPoll() {
	f.send(f.topic, 3500)
	f.evict()
	f.dropPages(f.topic)
	f.store.refuses.Store(true)
	if got := f.do(iggyserver.Request{Do: "poll", Topic: f.topic, Count: 1}); got.Count != 0 || got.Took > iggyserver.PollLimit {
		f.t.Errorf("a poll without a store gives %d messages after %v", got.Count, got.Took)
	}
	f.send(f.topic, 100)
	f.wantAll(f.topic, 3300, 3600)
	f.store.refuses.Store(false)
	f.wantAllEventually(f.topic, 3600)
}

// noObject checks that a segment whose object is missing returns no messages and is reported by
// `tierfs check`, while all other segments stay readable. The messages return with the object.
func (f *failures) noObject() {
	f.send(f.topic, 3500)
	f.evict()
	f.dropPages(f.topic)
	second := f.baseOffsets(f.topic)[1]
	put := f.take(f.segments(f.topic)[0].Object)
	if got := f.do(iggyserver.Request{Do: "poll", Topic: f.topic, Count: 1}); got.Count != 0 {
		f.t.Errorf("%d messages of a segment without its object", got.Count)
	}
	f.wantAll(f.topic, second, 3500)
	if found, err := f.daemon.Run(f.ctx, "check", f.config.Dir); err != nil || found.Code != 1 || !strings.Contains(found.Stdout, "is not in the store") {
		f.t.Errorf("a check says %s, %v", found.Stdout, err)
	}
	put()
	f.wantAllEventually(f.topic, 3500)
}

// recreated checks that the upload of a deleted topic's segment leaves nothing in the store, and does not
// become part of the next topic with its number.
func (f *failures) recreated() {
	begun, back := f.store.blockUpload("")
	defer back()
	f.send(f.topic, 2500)
	select {
	case <-begun:
	case <-f.ctx.Done():
		f.t.Fatal("no upload begins")
	}
	f.recreate(f.topic)
	f.send(f.topic, 2500)
	back()
	f.allEvicted(2500)
	wait.Eventually(f.t, "the store has only what is needed", func() bool {
		s, err := f.daemon.Status(f.ctx)
		f.must(err)
		return len(f.store.logs()) == int(s.Segments["remote"])
	})
}

// fullCache checks that reads bypass a cache whose disk is full.
func (f *failures) fullCache() {
	fill := filepath.Join(f.disk, "fill")
	f.must(tiertest.Fill(fill))
	f.send(f.topic, 3500)
	f.allEvicted(3500)
	f.must(os.Remove(fill))
}

// restarted checks that cached data survives a restart of the server and of tierfs.
func (f *failures) restarted() {
	f.send(f.topic, 3500)
	f.allEvicted(3500)
	wait.Eventually(f.t, "all is in the cache", func() bool {
		before := f.store.reads.Load()
		f.dropPages(f.topic)
		f.wantAll(f.topic, 0, 3500)
		return f.store.reads.Load() == before
	})
	f.remount()
	f.serve()
	f.dropPages(f.topic)
	before := f.store.reads.Load()
	f.wantAll(f.topic, 0, 3500)
	if f.store.reads.Load() != before {
		f.t.Errorf("%d GETs of what was in the cache", f.store.reads.Load()-before)
	}
}

// allEvicted evicts the topic and reads it back.
func (f *failures) allEvicted(next uint64) {
	f.t.Helper()
	f.evict()
	list := f.segments(f.topic)
	for _, s := range list[:len(list)-1] {
		if s.State != "remote" {
			f.t.Fatalf("a segment is not evicted: %+v", list)
		}
	}
	f.dropPages(f.topic)
	f.wantAll(f.topic, 0, next)
}
