package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// contents is what the catalog says of one volume.
type contents struct {
	Logs     []*Reader
	Findings []Finding
}

func readVolume(ctx context.Context, s *bucket.Bucket, prefix, volume string) (*contents, error) {
	c, err := Open(ctx, Options{Store: s, Prefix: prefix, SharePrefix: prefix})
	if err != nil {
		return nil, err
	}
	v := c.Volume(volume)
	names, findings, err := c.Partitions(ctx, v)
	if err != nil {
		return nil, err
	}
	out := &contents{Findings: findings}
	for _, name := range names {
		l, err := c.OpenLog(ctx, query{name: name, volume: v})
		if err != nil {
			return nil, err
		}
		out.Logs, out.Findings = append(out.Logs, l), append(out.Findings, l.Findings()...)
	}
	return out, nil
}

func read(t *testing.T, b *catalogtest.Bucket) *contents {
	t.Helper()
	c, err := readVolume(t.Context(), bucket.Plain(b), "p", "v")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func gapsOf(l *Reader) (out []hole) {
	for _, f := range l.Findings() {
		if f.Kind == Gap {
			out = append(out, hole{f.From, f.To})
		}
	}
	return out
}

func (c *contents) String() string {
	var out []string
	for _, l := range c.Logs {
		line := fmt.Sprintf("%s next %d:", l.Name, l.Next)
		for _, s := range l.Segments {
			line += fmt.Sprintf(" %d-%d", s.Start, s.End)
		}
		if gaps := gapsOf(l); len(gaps) > 0 {
			line += fmt.Sprintf(" missing %v", gaps)
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

func (c *contents) has(kind Kind) bool {
	return slices.ContainsFunc(c.Findings, func(f Finding) bool { return f.Kind == kind })
}

// Without a manifest, a listing, HEADs and the batch headers give all that a partition needs.
func TestReadListing(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	epochOf := func(offset uint64) int32 {
		later := func(from uint64) bool { return from > offset }
		return int32(len(slices.DeleteFunc([]uint64{12, 200, 204, 360}, later)))
	}
	for i := range 10 {
		b.Segment("t-0", inc, uint64(i*catalogtest.PerSegment), epochOf)
	}
	c := read(t, b)
	if got := c.String(); !strings.HasPrefix(got, "t-0 next 400: 0-39 40-79 ") || strings.Contains(got, "missing") {
		t.Fatal(got)
	}
	p := c.Logs[0]
	if got, want := string(p.Kafka().Files()[bucket.LeaderEpochFile]), "0\n5\n0 0\n1 12\n2 200\n3 204\n4 360\n"; got != want {
		t.Errorf("epochs:\n%swant\n%s", got, want)
	}
	files, err := p.Sidecars(t.Context(), 3)
	if err != nil || len(files) != 2 || string(files[".timeindex"]) != "times" ||
		int64(len(files[".index"])) != p.Segments[3].Copies[0].Marker.IndexSize {
		t.Errorf("beside: %d files, %v", len(files), err)
	}
}

// Uploads without leader epochs in their metadata surround one that has them, as after a downgrade.
func TestScanDoesNotSkipASegment(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	epochOf := func(offset uint64) int32 { return int32(offset / catalogtest.PerSegment) }
	for i, metadata := range []map[string]string{nil, {"leaderepochs": "0:0,1:40"}, nil} {
		b.Metadata = metadata
		b.Segment("t-0", inc, uint64(i*catalogtest.PerSegment), epochOf)
	}
	c := read(t, b)
	if got, want := c.String(), "t-0 next 120: 0-39 40-79 80-119"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	if got, want := string(c.Logs[0].Kafka().Files()[bucket.LeaderEpochFile]), "0\n3\n0 0\n1 40\n2 80\n"; got != want {
		t.Errorf("epochs:\n%swant\n%s", got, want)
	}
}

// Where the metadata says topic and epochs, no segment is read for them.
func TestReadMetadata(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	b.Metadata = map[string]string{"topicid": "T", "leaderepochs": "3:0"}
	b.Segment("t-0", inc, 0, catalogtest.First)
	b.Metadata["leaderepochs"] = "3:0,5:60"
	b.Segment("t-0", inc, 40, catalogtest.First)
	p := read(t, b).Logs[0]
	if got := string(p.Kafka().Files()[bucket.LeaderEpochFile]); got != "0\n2\n3 0\n5 60\n" ||
		p.TopicID != "T" || b.Count("get") > 0 {
		t.Errorf("epochs %q, topic %s, %d GETs", got, p.TopicID, b.Count("get"))
	}
}

// Of several uploads of the same offsets, the one with the later epoch counts, also if the log was
// truncated and is shorter than before.
func TestReadReplaced(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	one := func(uint64) int32 { return 1 }
	b.Segment("t-0", inc, 0, catalogtest.First)
	b.Segment("t-0", inc, 40, catalogtest.First)
	b.Segment("t-0", inc, 80, catalogtest.First)
	again := b.Segment("t-0", inc, 40, one) // the log was truncated to 40, so the segment at 80 is obsolete
	c := read(t, b)
	if got := c.String(); got != "t-0 next 80: 0-39 40-79" || c.Logs[0].Segments[1].Copies[0].Marker != again {
		t.Error(got)
	}
}

// A gap between two segments is reported, and the segments after it are kept.
func TestReadGap(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	for _, start := range []uint64{0, 40, 120} {
		b.Segment("t-0", inc, start, catalogtest.First)
	}
	if got := read(t, b).String(); got != "t-0 next 160: 0-39 40-79 120-159 missing [{80 119}]" {
		t.Error(got)
	}
}

// A recreated topic never gets the records of its predecessor. A directory that only got a new
// incarnation keeps its own.
func TestReadIncarnations(t *testing.T) {
	b := catalogtest.New(t)
	old := marker.NewIncarnation()
	for _, start := range []uint64{0, 40, 80} {
		b.Segment("again-0", old, start, catalogtest.First)
	}
	b.Segment("again-0", marker.NewIncarnation(), 0, catalogtest.First)
	b.Segment("goes-on-0", marker.NewIncarnation(), 0, catalogtest.First)
	b.Segment("goes-on-0", marker.NewIncarnation(), 40, catalogtest.First)
	c := read(t, b)
	if got := c.String(); got != "again-0 next 40: 0-39\ngoes-on-0 next 80: 0-39 40-79" {
		t.Error(got)
	}
	notes := fmt.Sprint(c.Findings)
	if !strings.Contains(notes, "again-0: the restore leaves out 3 segments of an earlier directory") {
		t.Errorf("notes: %s", notes)
	}
}

// A manifest saves the HEADs, has Kafka's small files, and says which objects are deleted. Uploads
// that are newer than the manifest are still found.
func TestReadManifest(t *testing.T) {
	b, inc := catalogtest.New(t), marker.NewIncarnation()
	deleted := b.Segment("t-0", inc, 0, catalogtest.First)
	m := bucket.Manifest{Next: 120, Files: map[string][]byte{
		"partition.metadata": []byte("version: 0\ntopic_id: T"), bucket.LeaderEpochFile: []byte("0\n2\n0 40\n1 100\n"),
	}}
	for _, start := range []uint64{40, 80} {
		m.Records = append(m.Records, b.Segment("t-0", inc, start, catalogtest.First))
	}
	putManifest(t, b, inc, m)
	var heads atomic.Int64
	b.SetHook(func(_ context.Context, op, key string) error {
		isLog := strings.HasSuffix(key, bucket.LogSuffix)
		if op == "head" && isLog && !strings.Contains(key, deleted.UploadID.String()) {
			heads.Add(1)
		}
		return nil
	})
	c := read(t, b)
	if got := c.String(); got != "t-0 next 120: 40-79 80-119" {
		t.Errorf("with %d deleted: %s", deleted.Start, got)
	}
	if n := heads.Load(); n > 0 {
		t.Errorf("%d HEADs", n)
	}
	b.Segment("t-0", inc, 120, func(uint64) int32 { return 7 })
	c = read(t, b)
	if got := c.String(); got != "t-0 next 160: 40-79 80-119 120-159" || heads.Load() != 1 {
		t.Errorf("%s with %d HEADs", got, heads.Load())
	}
	if p := c.Logs[0]; string(p.Kafka().Files()[bucket.LeaderEpochFile]) != "0\n3\n0 40\n1 100\n7 120\n" || p.TopicID != "T" {
		t.Errorf("files: %q", p.Kafka().Files())
	}
	b.Corrupt(bucket.ManifestKey("p", "v", inc), func(raw []byte) []byte { return raw[:len(raw)/2] })
	if got := read(t, b); got.String() != "t-0 next 160: 0-39 40-79 80-119 120-159" ||
		!got.has(BadObject) || !got.has(UnknownStart) {
		t.Errorf("with a damaged manifest: %s, %q", got, got.Findings)
	}
}

// A failed request is an error, not a partition that is not there.
func TestReadFails(t *testing.T) {
	for _, op := range []string{"list", "head", "get"} {
		b := catalogtest.New(t)
		b.Segment("t-0", marker.NewIncarnation(), 0, catalogtest.First)
		b.SetHook(func(_ context.Context, what, _ string) error {
			if what == op {
				return fmt.Errorf("no %s today", op)
			}
			return nil
		})
		if c, err := readVolume(t.Context(), bucket.Plain(b), "p", "v"); err == nil {
			t.Errorf("%s fails: %v", op, c)
		}
	}
}

// A connection that breaks during the scan for leader epochs says nothing about the object.
func TestScanIsInterrupted(t *testing.T) {
	b := catalogtest.New(t)
	b.Segment("t-0", marker.NewIncarnation(), 0, catalogtest.First)
	b.SetHook(func(_ context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.LogSuffix) {
			return fmt.Errorf("%w: %w", objstore.ErrShort, io.ErrUnexpectedEOF)
		}
		return nil
	})
	if c, err := readVolume(t.Context(), bucket.Plain(b), "p", "v"); !errors.Is(err, objstore.ErrShort) {
		t.Errorf("got %v, %v; want the error of the request", c, err)
	}
}
