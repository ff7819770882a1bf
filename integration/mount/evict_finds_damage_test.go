//go:build system

package mount

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// mountUploaded returns a mount whose sealed segments are uploaded, and which only `evict --all` evicts.
func mountUploaded(t *testing.T, topics ...string) *fixture.Plain {
	p := fixture.NewPlain(t, fixture.FSStore(t), "[retention]\ndefault_local_retention_age = \"unlimited\"\n", topics...)
	p.Mount()
	p.Eventually("the sealed segments are uploaded", func() bool {
		return p.Status().Segments["uploaded"] == int64(len(topics)*(fixture.SegmentsPerPartition-1))
	})
	return p
}

// TestEvictRepairsWhatItFinds changes backing files behind the mount, so that `tierfs evict` is the
// first to notice. One run must repair them.
func TestEvictRepairsWhatItFinds(t *testing.T) {
	t.Parallel()
	cut := func(size func(whole int) int) func(*fixture.Plain, string) {
		return func(p *fixture.Plain, name string) { p.Must(os.Truncate(p.Path(name), int64(size(len(p.Logs[name]))))) }
	}
	changes := map[string]func(*fixture.Plain, string){
		"emptied": cut(func(int) int { return 0 }),
		"halved":  cut(func(whole int) int { return whole / 2 }), // four of its eight batches
		"torn":    cut(func(whole int) int { return whole - 1 }),
		"flipped": func(p *fixture.Plain, name string) { flipBehindMount(p, name, 5000) },
	}
	p := mountUploaded(t, slices.Sorted(maps.Keys(changes))...)
	uploads := p.Live()

	for topic, change := range changes {
		name := p.SegmentsIn(topic)[1]
		change(p, name)

		t.Log(p.Evict("--topic", topic))
		if !isEvicted(p, name) {
			t.Errorf("evict has exited with 0, and has not repaired %s", name)
		}
	}

	if damaged := p.Status().Damaged; len(damaged) > 0 {
		t.Errorf("the status has %+v", damaged)
	}
	wantUploads(p, uploads)
	p.VerifyAll()
}

// TestEvictReportsWhatItCannotRepair gives a backing file valid batches that its object lacks. The run
// of `tierfs evict` that finds it must fail, and must keep both the file and the object.
func TestEvictReportsWhatItCannotRepair(t *testing.T) {
	t.Parallel()
	p := mountUploaded(t, "a")
	uploads := p.Live()
	name := p.SegmentsIn("a")[1]
	p.ExpectedFindings = []string{"a-0" + fixture.BaseName(p.BaseOffsets[1])}

	other, _, _ := segmenttest.Kafka(p.BaseOffsets[1], 8, 5, 1000)
	p.Write(name, other)

	for range 2 { // the second run knows of the damage beforehand
		wantExit(p, 1, "--keep-object or --keep-local", "evict", "--all")
		if fix := awaitDamage(p, "a-0").Fix; !strings.Contains(fix, name) {
			t.Errorf("the status does not name %s: %s", name, fix)
		}
	}
	if !bytes.Equal(p.Read(name), other) {
		t.Error("evict has changed the file")
	}
	wantUploads(p, uploads)
}
