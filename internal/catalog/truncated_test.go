package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// crowded is a volume whose partitions 1 and 10 have the same name in keys. Its uploads have the
// metadata of tierfs 0.3.0, which does not name the partition.
type crowded struct {
	*testing.T
	b        *testBucket
	v        *catalogtest.Replica
	one, ten string
}

// eachCrowded runs a test with shared and with private uploads, for the shortest topic name at which
// the two partitions collide and for the longest one.
func eachCrowded(t *testing.T, test func(c crowded)) {
	for _, length := range []int{198, 249} {
		for _, private := range []bool{false, true} {
			t.Run(fmt.Sprintf("length=%d,private=%t", length, private), func(t *testing.T) {
				b, topic := catalogtest.New(t), strings.Repeat("t", length)
				c := crowded{t, b, b.Replica("v", 1, dead), topic + "-1", topic + "-10"}
				c.v.Private = private
				test(c)
			})
		}
	}
}

// nameInMetadata adds the partition's name to its uploads, as later versions do.
func (c crowded) nameInMetadata(name string) {
	l := c.v.Logs[name]
	for _, rec := range l.Markers {
		key := l.Key(rec, bucket.LogSuffix)
		info, err := c.b.Head(c.Context(), key)
		c.must(err)
		info.Metadata[bucket.PartitionNameKey] = name
		content, _ := c.b.Bytes(key)
		c.b.Object(key, content, info.Metadata)
	}
}

func (c crowded) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c crowded) open() *Catalog {
	catalog, err := Open(c.Context(), Options{Store: bucket.Plain(c.b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	c.must(err)
	return catalog
}

// attaches compares the log that an attach or cat reads with a summary.
func (c crowded) attaches(name, want string) {
	c.Helper()
	l, err := c.open().OpenLog(c.Context(), query{name: name, topicID: catalogtest.TopicID})
	c.must(err)
	if got := strings.ReplaceAll(summarize(l), "<v", ""); got != want {
		c.Errorf("partition %s:\n got %s\nwant %s", name[len(TopicOf(name))+1:], got, want)
	}
}

// restores compares the partitions that a restore finds, and its findings about the volume.
func (c crowded) restores(want ...string) {
	c.Helper()
	catalog := c.open()
	v := catalog.Volume("v")
	names, findings, err := catalog.Partitions(c.Context(), v)
	c.must(err)
	var got []string
	for _, name := range names {
		l, err := catalog.OpenLog(c.Context(), query{name: name, volume: v})
		c.must(err)
		got = append(got, name[len(TopicOf(name))+1:]+": "+summarize(l))
	}
	for _, f := range findings {
		got = append(got, string(f.Kind))
	}
	if !slices.Equal(got, want) {
		c.Errorf("restore:\n got %q\nwant %q", got, want)
	}
}

// Manifests tell the partitions apart, also for the uploads that are newer than they are.
func TestTruncatedNames(t *testing.T) {
	eachCrowded(t, func(c crowded) {
		one, ten := c.v.Log(c.one).Upload(0, 5), c.v.Log(c.ten).Upload(0, 10, 20)
		c.v.PutManifests()
		one.Upload(5, 10)
		ten.Upload(20, 30)
		c.attaches(c.one, "start 0: 0-4 5-9")
		c.attaches(c.ten, "start 0: 0-9 10-19 20-29")
		c.restores("1: start 0: 0-4 5-9", "10: start 0: 0-9 10-19 20-29")
		usage, err := c.open().Usage(c.Context())
		c.must(err)
		if usage["v"].Partitions != 2 {
			c.Errorf("the usage is %+v", usage["v"])
		}
	})
}

// The first upload of a partition precedes its manifest, so only its metadata can name the partition.
func TestTruncatedNameWithoutManifest(t *testing.T) {
	eachCrowded(t, func(c crowded) {
		c.v.Log(c.one)
		ten := c.v.Log(c.ten)
		c.v.PutManifests()
		ten.Upload(0, 10)
		c.attaches(c.one, "start 0: [conflict 0-]")
		c.attaches(c.ten, "start 0: [conflict 0-]")
		if c.v.Private {
			c.restores("1: start 0:", "10: start 0:", "unsupported")
		} else {
			c.restores("1: start 0: [conflict 0-]", "10: start 0: [conflict 0-]", "left_out")
		}
		c.nameInMetadata(c.ten)
		c.attaches(c.one, "start 0:")
		c.attaches(c.ten, "start 0: 0-9")
		c.restores("1: start 0:", "10: start 0: 0-9")
	})
}

// A topic that is newer than the volume's manifest is reported, or found by its metadata.
func TestTruncatedNameOfUnlistedTopic(t *testing.T) {
	eachCrowded(t, func(c crowded) {
		c.v.PutManifests()
		c.v.Log(c.ten).Upload(0, 10)
		c.restores("unsupported")
		c.nameInMetadata(c.ten)
		c.restores("10: start 0: 0-9 [unknown_start 0-]")
	})
}

// gc names the partition that would lose records, and not the one that its keys suggest.
func TestTruncatedNameInExclusive(t *testing.T) {
	eachCrowded(t, func(c crowded) {
		c.v.Log(c.one).Upload(0, 5)
		ten := c.v.Log(c.ten).Upload(0, 10, 20)
		c.v.PutManifests()
		catalog := c.open()
		stem := ten.Key(ten.Markers[1], "")
		name, err := catalog.PartitionOf(c.Context(), c.ten[:200], stem)
		c.must(err)
		deletion := Deletion{Objects: []string{stem}, Partitions: map[string]bool{name: true}}
		var lost []Range
		c.must(catalog.PreviewDeletion(c.Context(), deletion, func(_ *Log, ranges []Range) { lost = append(lost, ranges...) }))
		if name != c.ten || !slices.Equal(slices.Compact(lost), []Range{{c.ten, catalogtest.TopicID, 10, 19, false}}) {
			c.Errorf("lost: %v", lost)
		}
	})
}

// If two partitions have the same segment, the restore of one does not release the other's reference.
func TestTruncatedNamesShareUpload(t *testing.T) {
	b, topic := catalogtest.New(t), strings.Repeat("t", 249)
	c := crowded{t, b, b.Replica("v", 1, dead), topic + "-1", topic + "-10"}
	w := b.Replica("w", 2, dead)
	w.Log(c.one).Upload(0, 10)
	c.v.Log(c.one)
	c.v.Log(c.ten).Upload(0, 10)
	c.v.PutManifests()
	w.PutManifests()
	catalog := c.open()
	l, err := catalog.OpenLog(t.Context(), query{name: c.one, volume: catalog.Volume("v")})
	c.must(err)
	if len(l.Segments) != 1 || len(l.Own().Releasable()) > 0 {
		t.Errorf("%s releases %v", summarize(l), l.Own().Releasable())
	}
}
