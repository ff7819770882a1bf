package sweep

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

func TestStaleReferences(t *testing.T) {
	const own, foreign = `{"volume":"p/v","id":"1"}`, `{"volume":"p/w","id":"2"}`
	w := newWorld(t, 1, 0)
	sharing(w)
	w.opt.Shared.Group.ID = "1"
	w.opt.Shared.Stale = &Stale{
		Before: time.Now().Add(-time.Hour),
		Unused: func(_ context.Context, refs []Reference) ([]Reference, error) { return refs, nil },
	}
	reference := func(stem bucket.Stem, id marker.RefID, content string, age time.Duration) string {
		w.put(stem.Ref(id), []byte(content))
		w.store.Touch(stem.Ref(id), time.Now().Add(-age))
		return stem.Ref(id)
	}
	stem, rec := w.shared(5, old, ".log")
	w.addMarker(w.incs[0], rec)
	reference(stem, rec.RefID, own, old)
	reference(stem, 1, own, time.Minute)
	for i, content := range []string{foreign, `{"volume":"p/v","id":"0"}`, `{"volume":"p/v"}`, `{"attached_by":"p/v","id":"1","shift":1}`, "damaged", ""} {
		reference(stem, marker.RefID(10+i), content, old)
	}
	stale := []string{reference(stem, 2, own, old)}
	const uploads = 100
	for start := range uint64(uploads) { // of a partition that the volume no longer has
		stem := bucket.FolderOf("p/_shared/c/moved", start, rec.LogHash).Upload(1)
		reference(stem, 1, foreign, old)
		if start >= uploads-3 {
			stale = append(stale, reference(stem, 2, own, old))
		}
	}

	want := slices.DeleteFunc(w.store.Keys(), func(key string) bool { return slices.Contains(stale, key) })
	r := w.run("")
	if got := w.store.Keys(); !slices.Equal(got, want) || r.StaleReferences != len(stale) || r.Requests > uploads/2 {
		t.Errorf("%d keys are left, want %d: %+v", len(got), len(want), r)
	}
}
