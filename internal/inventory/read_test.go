package inventory

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/inventory/inventorytest"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

func read(t *testing.T, b *inventorytest.Bucket) *Contents {
	t.Helper()
	c, err := Read(t.Context(), Options{Store: b, Prefix: "p", Volume: "v"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *Contents) String() string {
	var out []string
	for _, p := range c.Partitions {
		line := fmt.Sprintf("%s next %d:", p.Path, p.Next)
		for _, r := range p.Records {
			line += fmt.Sprintf(" %d-%d", r.Start, r.End)
		}
		if len(p.Missing) > 0 {
			line += fmt.Sprintf(" missing %v", p.Missing)
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

// Without a manifest a listing, HEADs and the batches' headers tell all that a partition needs, and the files beside a segment come back.
func TestReadListing(t *testing.T) {
	b, inc := inventorytest.New(t), marker.NewIncarnation()
	epochOf := func(offset uint64) int32 {
		return int32(len(slices.DeleteFunc([]uint64{12, 200, 204, 360}, func(from uint64) bool { return from > offset })))
	}
	for i := range 10 {
		b.Segment("t-0", inc, uint64(i*inventorytest.PerSegment), epochOf)
	}
	c := read(t, b)
	if got := c.String(); !strings.HasPrefix(got, "t-0 next 400: 0-39 40-79 ") || strings.Contains(got, "missing") {
		t.Fatal(got)
	}
	p := c.Partitions[0]
	if got, want := string(p.Files[EpochFile]), "0\n5\n0 0\n1 12\n2 200\n3 204\n4 360\n"; got != want {
		t.Errorf("epochs:\n%swant\n%s", got, want)
	}
	files, err := p.Beside(t.Context(), 3)
	if err != nil || len(files) != 2 || string(files[".timeindex"]) != "times" || int64(len(files[".index"])) != p.Records[3].IndexSize {
		t.Errorf("beside: %d files, %v", len(files), err)
	}
}

// Where the metadata says topic and epochs, no segment is read for them.
func TestReadMetadata(t *testing.T) {
	b, inc := inventorytest.New(t), marker.NewIncarnation()
	b.About = map[string]string{"topicid": "T", "leaderepochs": "3:0"}
	b.Segment("t-0", inc, 0, inventorytest.First)
	b.About["leaderepochs"] = "3:0,5:60"
	b.Segment("t-0", inc, 40, inventorytest.First)
	p := read(t, b).Partitions[0]
	if got := string(p.Files[EpochFile]); got != "0\n2\n3 0\n5 60\n" || p.TopicID != "T" || b.Count("get") > 0 {
		t.Errorf("epochs %q, topic %s, %d GETs", got, p.TopicID, b.Count("get"))
	}
}

// Of several uploads of the same offsets the last one counts, also where the log was cut and is shorter now than what is left of before.
func TestReadReplaced(t *testing.T) {
	b, inc := inventorytest.New(t), marker.NewIncarnation()
	one := func(uint64) int32 { return 1 }
	b.Segment("t-0", inc, 0, inventorytest.First)
	b.Segment("t-0", inc, 40, inventorytest.First)
	b.Segment("t-0", inc, 80, inventorytest.First)
	again := b.Segment("t-0", inc, 40, one) // the log was cut to 40 and written again: what begins at 80 is of nobody's log
	c := read(t, b)
	if got := c.String(); got != "t-0 next 80: 0-39 40-79" || c.Partitions[0].Records[1] != again {
		t.Error(got)
	}
}

// What is missing between two segments is told, and an object that went without a trace is no reason to drop what follows.
func TestReadGap(t *testing.T) {
	b, inc := inventorytest.New(t), marker.NewIncarnation()
	for _, start := range []uint64{0, 40, 120} {
		b.Segment("t-0", inc, start, inventorytest.First)
	}
	if got := read(t, b).String(); got != "t-0 next 160: 0-39 40-79 120-159 missing [{80 119}]" {
		t.Error(got)
	}
}

// A topic that was made anew never gets records of the one before, while a directory that only got a new incarnation keeps its own.
func TestReadLives(t *testing.T) {
	b := inventorytest.New(t)
	old := marker.NewIncarnation()
	for _, start := range []uint64{0, 40, 80} {
		b.Segment("again-0", old, start, inventorytest.First)
	}
	b.Segment("again-0", marker.NewIncarnation(), 0, inventorytest.First)
	b.Segment("goes-on-0", marker.NewIncarnation(), 0, inventorytest.First)
	b.Segment("goes-on-0", marker.NewIncarnation(), 40, inventorytest.First)
	c := read(t, b)
	if got := c.String(); got != "again-0 next 40: 0-39\ngoes-on-0 next 80: 0-39 40-79" {
		t.Error(got)
	}
	if notes := strings.Join(c.Notes, "\n"); !strings.Contains(notes, "again-0: 3 segments of an earlier directory") {
		t.Errorf("notes: %s", notes)
	}
}

// A manifest spares the HEADs, has Kafka's small files, and says which of the objects nobody needs; what was uploaded after it is found all the same.
func TestReadManifest(t *testing.T) {
	b, inc := inventorytest.New(t), marker.NewIncarnation()
	deleted := b.Segment("t-0", inc, 0, inventorytest.First)
	m := source.Manifest{Next: 120, Files: map[string][]byte{
		"partition.metadata": []byte("topic"), EpochFile: []byte("0\n2\n0 0\n1 100\n"),
	}}
	for _, start := range []uint64{40, 80} {
		m.Records = append(m.Records, b.Segment("t-0", inc, start, inventorytest.First))
	}
	putManifest(t, b, inc, m)
	c := read(t, b)
	if got := c.String(); got != "t-0 next 120: 40-79 80-119" {
		t.Errorf("with %d deleted: %s", deleted.Start, got)
	}
	if n := b.Count("head"); n > 0 {
		t.Errorf("%d HEADs", n)
	}
	b.Segment("t-0", inc, 120, func(uint64) int32 { return 7 })
	c = read(t, b)
	if got := c.String(); got != "t-0 next 160: 40-79 80-119 120-159" || b.Count("head") != 1 {
		t.Errorf("%s with %d HEADs", got, b.Count("head"))
	}
	if p := c.Partitions[0]; string(p.Files[EpochFile]) != "0\n3\n0 0\n1 100\n7 120\n" || !bytes.Equal(p.Files["partition.metadata"], []byte("topic")) {
		t.Errorf("files: %q", p.Files)
	}
	b.Corrupt(source.ManifestKey("p", "v", inc), func(raw []byte) []byte { return raw[:len(raw)/2] })
	if got := read(t, b); got.String() != "t-0 next 160: 0-39 40-79 80-119 120-159" || len(got.Notes) != 1 {
		t.Errorf("with a damaged manifest: %s, %q", got, got.Notes)
	}
}

// A failed request is an error, not a partition that is not there.
func TestReadFails(t *testing.T) {
	for _, op := range []string{"list", "head", "get"} {
		b := inventorytest.New(t)
		b.Segment("t-0", marker.NewIncarnation(), 0, inventorytest.First)
		b.SetHook(func(_ context.Context, what, _ string) error {
			if what == op {
				return fmt.Errorf("no %s today", op)
			}
			return nil
		})
		if c, err := Read(t.Context(), Options{Store: b, Prefix: "p", Volume: "v"}); err == nil {
			t.Errorf("%s fails: %v", op, c)
		}
	}
}
