//go:build ci

package upload

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/evict"
)

// sharedSegments is how many sealed segments each replica begins with.
const sharedSegments = 5

// TestSharedLife runs three replicas of a partition through random sequences of events that make
// them diverge. A replica goes offline for a while, deletes segments before the others, has
// different bytes, or meets a failing store. Whatever one replica does, each must keep the objects
// of all segments that it has uploaded. When all replicas have deleted everything, the store must
// be empty.
func TestSharedLife(t *testing.T) {
	runs := uint64(5)
	if os.Getenv("TIERFS_SOAK") != "" {
		runs = 2000
	}
	for seed := range runs {
		bubble(t, func(w *world) {
			l := &sharedLife{world: w, random: rand.New(rand.NewPCG(seed, 0)), kept: map[string]string{}}
			l.live()
			if w.t.Failed() {
				w.t.Logf("life %d:\n%s", seed, strings.Join(l.did, "\n"))
			}
		})
		if t.Failed() {
			return
		}
	}
}

type sharedLife struct {
	*world
	random      *rand.Rand
	all         []*world
	unreachable atomic.Bool // the store is unreachable
	did         []string
	// kept has the object of each segment that was written to after its upload, by its path.
	kept map[string]string
}

func (l *sharedLife) live() {
	l.tier.Share.Wait = 0
	l.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true, Age: time.Hour, Size: evict.Unlimited} }
	l.all = peers(l.world, 3, func(w *world) {
		w.fill("a-0", sharedSegments)
		w.checkpoint(map[string]uint64{"a-0": 1000})
	})
	l.store.SetHook(func(_ context.Context, op, _ string) error {
		if l.unreachable.Load() {
			return objstore.ErrTransient
		}
		return nil
	})
	for _, p := range l.all {
		defer p.close()
		p.open()
	}
	l.check() // the store must not fail between a claim and its upload: only a sweep deletes such a claim
	for range 30 {
		p := l.all[l.random.IntN(len(l.all))]
		l.act(p)
		l.check()
	}
	l.unreachable.Store(false)
	for _, p := range l.all {
		if p.v == nil {
			p.open()
		}
	}
	l.after(2 * time.Hour)
	l.check()
	for _, p := range l.all {
		for _, s := range p.partition("a-0").Segments() {
			l.delete(p, s)
		}
	}
	l.after(3 * time.Hour)
	for _, key := range l.store.Keys() {
		if strings.Contains(key, "/a-0/") {
			l.t.Errorf("%s is left of nothing", key)
		}
	}
}

// act applies a random event to one of the replicas, or to the store.
func (l *sharedLife) act(p *world) {
	waits := []time.Duration{time.Second, time.Minute, 5 * time.Minute, 11 * time.Minute, 30 * time.Minute, 2 * time.Hour}
	what := l.random.IntN(10)
	if p.v == nil && what < 6 {
		p.open()
		l.note(p, "comes back")
		return
	}
	switch what {
	case 0, 1:
		p.close()
		l.note(p, "moves away")
	case 2, 3:
		if segments := p.partition("a-0").Segments(); len(segments) > 2 {
			l.delete(p, segments[0])
		}
	case 4:
		for _, s := range p.partition("a-0").Segments() {
			if !s.Active && (s.State == volume.Local || s.State == volume.Uploaded) {
				if s.State == volume.Uploaded {
					l.kept[filepath.Join(p.path, "a-0", s.Name())] = p.v.Table.ObjectKey(s)
				}
				f := p.edit("a-0", s.Name())
				// the leader epoch of the first batch, which its checksum does not cover
				f.write(12, []byte{0, 0, 0, byte(1 + l.random.IntN(3))})
				f.close()
				l.note(p, "writes into "+s.Name())
				break
			}
		}
	case 5:
		l.unreachable.Store(!l.unreachable.Load())
		l.note(l.world, "the store changes")
	default:
		wait := waits[l.random.IntN(len(waits))]
		l.after(wait)
		l.note(l.world, wait.String())
	}
}

func (l *sharedLife) delete(p *world, s volume.Segment) {
	p.deleteSegment("a-0", s.Start)
	if !s.Active {
		p.do(p.v.Namespace.Unlink(p.dir("a-0"), strings.TrimSuffix(s.Name(), ".log")+".index"))
	}
	l.note(p, "deletes "+s.Name())
}

func (l *sharedLife) note(p *world, what string) {
	l.did = append(l.did, string(rune('a'+slices.Index(l.all, p)))+" "+what)
}

// check verifies the object of each segment that has a marker. The object must have the segment's
// bytes, except for leader epochs. A segment that was written to after its upload must keep its object.
func (l *sharedLife) check() {
	synctest.Wait() // a replica that has just come back may be evicting
	for _, p := range l.all {
		if p.v == nil {
			continue
		}
		for _, s := range p.partition("a-0").Segments() {
			path := filepath.Join(p.path, "a-0", s.Name())
			kept, damaged := l.kept[path]
			if damaged && p.v.Table.ObjectKey(s) != kept {
				l.t.Errorf("%s has given up %s", path, kept)
			}
			if !s.CountsAsUploaded() || s.Empty {
				continue
			}
			object, there := l.store.Bytes(p.v.Table.ObjectKey(s))
			want, _, _ := segmenttest.Kafka(s.Start, 2, perSegment/2, 1000)
			if there && len(object) == len(want) {
				copy(want[12:16], object[12:16])
			}
			local, err := os.ReadFile(path)
			differs := s.State == volume.Uploaded && !damaged && (err != nil || !bytes.Equal(object, local))
			if !there || !bytes.Equal(object, want) || differs {
				l.note(p, "has lost "+s.Name()+", "+p.v.Table.ObjectKey(s))
				l.t.Error("an object is lost")
				return
			}
		}
	}
}
