package sweep

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// A group lists its directory once per interval, also if its members sweep more or less often.
func TestRotation(t *testing.T) {
	const day = 24 * time.Hour
	for _, members := range []int{2, 3, 10, 25} {
		var names []string
		for i := range members {
			names = append(names, fmt.Sprint("p/v", i))
		}
		for _, every := range []time.Duration{day / 2, day, day * 3 / 2, 2 * day} {
			byTime := map[time.Duration]int{}
			for i, self := range names {
				r := Rotation{Self: self, Others: slices.Delete(slices.Clone(names), i, i+1), Interval: day}
				first := time.Date(2026, 1, 1, 0, i, 0, 0, time.UTC)
				listings := 0
				for at := time.Duration(0); at < 6*day*time.Duration(members); at += every {
					if r.Due(first.Add(at), first.Add(at+every)) {
						listings++
						byTime[at]++
					}
					if every <= day && byTime[at] > 1 {
						t.Fatalf("%d members, every %v: two of them list after %v", members, every, at)
					}
				}
				if listings != 6 || !r.Due(time.Time{}, first) || !r.Due(first.Add(time.Second), first) {
					t.Fatalf("%d members, every %v: %s lists %d times in 6 rotations", members, every, self, listings)
				}
			}
		}
	}
}

// group stores partitions of 50 uploads with three references each. The volume has one in every
// stride partitions. Each of its partitions has lost its last upload, and all begin with an orphan.
func (w *world) group(stride int) {
	for n := range len(w.incs) * stride {
		key := fmt.Sprintf("p/_shared/c/t-%d", n)
		inc, own := w.incs[n/stride], n%stride == 0
		if own {
			reg := w.registry[inc]
			reg.Shared = key
			w.registry[inc] = reg
		}

		orphan := bucket.FolderOf(key, 0, marker.Digest{}).Upload(1).Log()
		w.put(orphan, nil)
		w.store.Touch(orphan, time.Now().Add(-old))
		for start := uint64(1); start <= 50; start++ {
			rec := marker.Marker{Start: start, End: start, Size: 3, UploadID: marker.NewUploadID(), RefID: 1, Flags: marker.FlagShared}
			if own {
				w.addMarker(inc, rec)
			}
			if own && start == 50 {
				continue
			}
			stem := bucket.FolderOf(key, start, rec.LogHash).Upload(rec.UploadID)
			for _, object := range []string{stem.Log(), string(stem) + ".side", stem.Ref(1), stem.Ref(2), stem.Ref(3)} {
				w.put(object, []byte("log"))
			}
		}
	}
}

// A pass finds everything in the volume's own partitions with any budget, and its LISTs do not grow
// with the group. A stride of 33 is that of 100 brokers at replication factor 3.
func TestOwnPartitionsOnly(t *testing.T) {
	const own = 12
	for _, stride := range []int{1, 2, 5, 33} {
		w := newWorld(t, own, 0)
		released := sharing(w)
		w.group(stride)

		lists := map[bool]int{}
		w.opt.Verify = false
		for _, only := range []bool{false, true} {
			w.opt.Shared.OwnOnly = only
			before := w.store.Count("list")
			w.run("")
			lists[only] = w.store.Count("list") - before
		}
		t.Logf("stride %d: %d LISTs instead of %d", stride, lists[true], lists[false])
		if lists[true] > min(lists[false], own+2) {
			t.Errorf("stride %d: too many LISTs", stride)
		}

		w.opt.Verify = true
		for _, w.opt.RequestBudget = range []int{1, 2, 5, 1000} {
			*released = nil
			var r Result
			var missing, bytes int64
			for passes := 0; !r.Complete && passes < 100; passes++ {
				r = w.run(r.At)
				missing += r.Missing
				bytes += r.SharedBytes
			}
			if !r.Complete || missing != own || len(*released) != own || bytes != own*49*3 {
				t.Errorf("stride %d, budget %d: %d missing, %d orphans, %d bytes, %+v", stride, w.opt.RequestBudget, missing, len(*released), bytes, r)
			}
		}
	}
}
