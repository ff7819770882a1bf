package restore

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
)

const topicID = "AAAAAAAAAAAAAAAAAAAAAQ"

// lost is a bucket whose volume had two topics, with a given number of segments each and a given
// age of the last heartbeat.
func lost(t *testing.T, segments int, heartbeatAge time.Duration) *catalogtest.Bucket {
	b := catalogtest.New(t)
	b.Claim(heartbeatAge)
	for _, path := range []string{"a-0", "b-3"} {
		inc := marker.NewIncarnation()
		for i := range segments {
			b.Segment(path, inc, uint64(i*catalogtest.PerSegment), catalogtest.First)
		}
	}
	return b
}

func open(t testing.TB, dir string) int {
	t.Helper()
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(root) })
	return root
}

func options(root int, b *catalogtest.Bucket) Options {
	return Options{Root: root, Store: bucket.Plain(b), Prefix: catalogtest.Prefix, Volume: catalogtest.Volume, TopicIDs: map[string]string{"a": topicID, "b": topicID}}
}

// mounted opens a directory as a mount does, and returns its volume.
func mounted(t *testing.T, root int, b *catalogtest.Bucket) *volume.Volume {
	t.Helper()
	if err := backing.CheckState(t.Context(), root); err != nil {
		t.Fatal(err)
	}
	v, err := volume.Open(t.Context(), volume.Options{Root: root, Store: bucket.Plain(b), Prefix: catalogtest.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { v.Close() })
	return v
}

// whole checks that a restored directory has all segments, that they are remote, and that the next
// mount owns the volume.
func whole(t *testing.T, root int, b *catalogtest.Bucket, sealed int) *volume.Volume {
	t.Helper()
	v := mounted(t, root, b)
	for _, path := range []string{"a-0", "b-3"} {
		p, ok := v.Table.PartitionOf(path)
		if !ok || p.Reason() != "" {
			t.Fatalf("%s: %v", path, ok)
		}
		all := p.Segments()
		if len(all) != sealed+1 || !all[sealed].Active || all[sealed].Start != uint64(sealed*catalogtest.PerSegment) {
			t.Errorf("%s: %+v", path, all)
		}
		for _, s := range all[:sealed] {
			if s.State != volume.Remote {
				t.Errorf("%s/%d is %v", path, s.Start, s.State)
			}
		}
	}
	if err := v.Owner.Check(t.Context()); err != nil {
		t.Error(err)
	}
	bounds, err := v.Table.Bounds()
	if err != nil {
		t.Fatal(err)
	}
	p, _ := v.Table.PartitionOf("b-3")
	if why := bounds.Evictable(p.Name(), p.Created(), uint64(sealed*catalogtest.PerSegment)); why != "" {
		t.Errorf("a start of the broker would read remote segments: %s", why)
	}
	return v
}

// Nothing is changed if no partition can be restored.
func TestRestoreWithoutRestorablePartition(t *testing.T) {
	b, dir := lost(t, 3, time.Hour), t.TempDir()
	o := options(open(t, dir), b)
	o.TopicIDs = nil
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "--topic-id a=ID") || !strings.Contains(err.Error(), "--topic-id b=ID") {
		t.Errorf("without topic ids: %v", err)
	}
	o = options(o.Root, b)
	o.NamedTopics = []string{"c"}
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "names the topic c") {
		t.Errorf("with the id of a topic that is not there: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("a refused restore leaves %v", left)
	}
}
