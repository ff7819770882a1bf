//go:build system

package deleted

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/volume"
)

// crowded returns a mounted broker with the topic "t", and the names of its further, empty partitions.
func (w *world) crowded(topics, partitions int) (b *broker, names []string) {
	b = w.broker("a", 1)
	b.keep = 24 * time.Hour
	b.fill(oldID, 0, 30, "0 0")
	for topic := range topics {
		for number := range partitions {
			name := fmt.Sprintf("other%d-%d", topic, number)
			w.must(os.Mkdir(filepath.Join(b.Dir, name), 0o755))
			b.write(name+"/"+bucket.TopicFile, fmt.Sprintf("version: 0\ntopic_id: %021dA", topic))
			b.write(name+"/"+backing.SegmentName(0), "")
			names = append(names, name)
		}
	}
	b.mount()
	w.after(settle)
	return b, names
}

// removeEach renames partitions as Kafka does when it removes them, one in each interval.
func (b *broker) removeEach(names []string, interval time.Duration) {
	suffix := strings.TrimPrefix(renamed, partition)
	for _, name := range names {
		b.In(".", func(root volume.Dir) { b.must(b.volume.Namespace.Rename(root, name, root, name+suffix, 0)) })
		time.Sleep(interval)
	}
}

// oneTopicCommands returns the operations that concern only the topic "t".
func oneTopicCommands(ctx context.Context, s *bucket.Bucket, seeded *broker) map[string]func() error {
	topics := []string{"t"}
	o := catalog.Options{Store: s, Prefix: prefix, SharePrefix: prefix}
	return map[string]func() error{
		"cat": func() error {
			scoped := o
			scoped.Scope = catalog.OfTopics(topics)
			c, err := catalog.Open(ctx, scoped)
			if err != nil {
				return err
			}
			selection, _, err := cat.Select(ctx, c, cat.Options{Options: scoped, Topic: "t"})
			if err == nil {
				_, err = selection.Write(ctx, io.Discard)
			}
			return err
		},
		"topics": func() error {
			_, err := topicreport.List(ctx, topicreport.Options{Options: o, Topics: topics})
			return err
		},
		"the drill, which plans an attach": func() error {
			r := drill.Run(ctx, drill.Options{Source: attach.Store{Store: s, Prefix: prefix, SharePrefix: prefix}, Topics: topics})
			if len(r.Clusters) != 1 || r.Clusters[0].Topics[0].Result == drill.NotChecked {
				return fmt.Errorf("%+v", r)
			}
			return nil
		},
		"the recovery test": func() error {
			samples := []check.Sample{{Path: partition, Start: 10, End: 19}}
			_, err := check.Recovery{Store: s, Prefix: prefix, SharePrefix: prefix, Volume: "a", Format: segment.Kafka, Samples: samples}.Run(ctx)
			return err
		},
		"automatic seeding": func() error {
			finder, err := replicaseed.NewFinder(ctx, replicaseed.FindOptions{Volume: seeded.volume, Store: s, Prefix: prefix, SharePrefix: prefix}, []string{partition})
			if err != nil {
				return err
			}
			found, err := finder.Find(ctx, partition, oldID, 1)
			if found.Refused != "" {
				return errors.New(found.Refused)
			}
			return err
		},
	}
}

func TestRemovedReplicasCostOtherTopicsNothing(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		seeded := w.broker("b", 2)
		seeded.mount()
		a, others := w.crowded(30, 20)
		requests := func() map[string]int64 {
			meter := &catalogtest.Meter{Store: w.store}
			counts := map[string]int64{}
			for name, run := range oneTopicCommands(t.Context(), bucket.Plain(meter), seeded) {
				if err := run(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
				counts[name] = meter.Requests.Swap(0)
			}
			return counts
		}

		before := requests()
		a.removeEach(others, 0)
		w.after(settle)
		if n := len(w.keys("/deleted-")); n != len(others) {
			t.Fatalf("the store has %d final manifests", n)
		}
		after := requests()
		t.Log(after)
		for name, n := range after {
			if n > before[name] {
				t.Errorf("%s sends %d requests, and sent %d before the removals", name, n, before[name])
			}
		}
		if after["cat"] > 30 {
			t.Errorf("cat sends %d requests", after["cat"])
		}
	})
}

func TestSearchForMovedReplicasIsLinear(t *testing.T) {
	for _, tc := range []struct {
		topics   int
		interval time.Duration
	}{{30, time.Second}, {10, time.Second}, {30, time.Minute}} {
		bubble(t, true, func(t *testing.T, w *world) {
			a, names := w.crowded(tc.topics, 4)
			var finals, searches atomic.Int64
			w.store.SetHook(func(_ context.Context, op, key string) error {
				switch {
				case op != "get":
				case strings.Contains(key, "/deleted-"):
					finals.Add(1)
				case key == bucket.VolumeManifestKey(prefix, "a"):
					searches.Add(1)
				}
				return nil
			})

			began := time.Now()
			a.removeEach(names, tc.interval)
			maxSearches := 6 + int64(time.Since(began)/(5*time.Minute))
			w.after(3 * time.Hour)
			t.Logf("%d replicas: %d searches have read %d final manifests", len(names), searches.Load(), finals.Load())
			if n := searches.Load(); n == 0 || n > maxSearches || finals.Load() > int64(len(names)) {
				t.Errorf("want at most %d searches, and one GET for each replica", maxSearches)
			}
		})
	}
}

// The new replica never uploads the whole log, so the searches for the old one continue.
func TestLaterRemovalsDoNotRepeatASearch(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.broker("b", 2)
		b.fill(oldID, 0, 10, "0 0", "1 30")
		b.mount()
		a, names := w.crowded(20, 1)
		var checks atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			switch {
			case op != "get":
			case strings.Contains(key, "/b/.tierfs/manifest-"):
				checks.Add(1)
			case key == bucket.VolumeManifestKey(prefix, "b"):
				checks.Add(-1) // each catalog also samples one partition's manifest
			}
			return nil
		})

		a.remove()
		a.removeEach(names, 10*time.Minute)
		if n := checks.Load(); n != 5 {
			t.Errorf("the new replica was checked %d times, want after 15, 30, 60, 120 and 180 minutes", n)
		}
	})
}
