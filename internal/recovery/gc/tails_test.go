package gc_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// withBackups runs a test with two lost replicas of t-0. The backup of v has the offsets 10 to 19,
// and that of other has 14 to 16.
func withBackups(t *testing.T, test func(w *world, v, other *catalogtest.Replica)) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		v, other := b.Replica("v", 1, 0), b.Replica("other", 2, 0)
		v.Log("t-0").Tail(5, 20)
		other.Log("t-0").Upload(0, 10).Tail(14, 17)
		for _, r := range []*catalogtest.Replica{v, other} {
			r.PutManifests()
			r.Backup()
		}
		time.Sleep(time.Hour)
		test(&world{b.Store, t, gc.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}}, v, other)
	})
}

func TestPacksStayUntilAReplicaHasTheirRecords(t *testing.T) {
	withBackups(t, func(w *world, _, other *catalogtest.Replica) {
		p := w.plan("v")
		w.same("kept records", p.KeptTails, []string{"t-0: offsets 10 to 13", "t-0: offsets 17 to 19"})
		if err := w.run(p); !errors.Is(err, gc.ErrNeeded) || len(p.Lost) > 0 || len(w.keys("p/v/.tierfs/pack-")) != 1 {
			t.Errorf("%v; lost: %v; the store has %v", err, p.Lost, w.keys("p/v/"))
		}
		other.Logs["t-0"].Upload(10, 20)
		other.PutManifests()
		w.remove("v")
		w.same("keys", w.keys("p/v/"), none)
	})
}

// The volumes of a lost cluster do not keep each other's backups forever.
func TestPacksOfTheLastVolumes(t *testing.T) {
	withBackups(t, func(w *world, _, _ *catalogtest.Replica) {
		if err := w.run(w.plan("v")); !errors.Is(err, gc.ErrNeeded) {
			t.Fatal(err)
		}
		w.do(w.run(w.plan("other")))
		w.remove("v", "t-0: offsets 5 to 19")
		w.same("keys", w.keys("/.tierfs/"), none)
	})
}

// A replica's index names a pack that is gone, so that is no copy.
func TestLostPackIsNoCopy(t *testing.T) {
	withBackups(t, func(w *world, _, _ *catalogtest.Replica) {
		w.do(w.Delete(t.Context(), w.keys("p/other/.tierfs/pack-")...))
		w.same("kept records", w.plan("v").KeptTails, []string{"t-0: offsets 10 to 19"})
	})
}

func TestPacksOfAnEarlierVolume(t *testing.T) {
	withBackups(t, func(w *world, v, _ *catalogtest.Replica) {
		w.putJSON("p/v/.tierfs/alive-0", map[string]any{"volume": v.Owner.Volume})
		time.Sleep(time.Hour)
		v.Owner.Volume = strings.Repeat("e", 32)
		v.Claim(0)
		v.PutManifests()
		index, packs := v.Backup()
		w.do(w.run(w.prepare(gc.Target{Volume: "v", Earlier: true})))
		w.same("the backup", append(w.keys("p/v/.tierfs/tail-"), w.keys("p/v/.tierfs/pack-")...), append([]string{index}, packs...))
	})
}
