package share

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// The reference of an attached segment keeps its shift when a release is undone. It lacks the field
// by which tierfs 0.2.0 finds the segments of a volume.
func TestUndoKeepsTheShift(t *testing.T) {
	store, upload := sim.New(sim.Options{}), bucket.FolderOf(bucket.GroupDir("p", "c")+"/t-0", 0, [16]byte{}).Upload(1)
	deletions := &Deletions{Group: &Group{Store: bucket.Plain(store), Volume: "p/v", ID: "id"}}
	if err := deletions.Undo(t.Context(), bucket.Plain(store), []Release{{Upload: upload, RefID: 2, Shift: 3}}); err != nil {
		t.Fatal(err)
	}
	ref, _ := store.Bytes(upload.Ref(2))
	if ReferrerOf(ref) != (Referrer{Volume: "p/v", ID: "id", Shift: 3}) || bytes.Contains(ref, []byte(`"volume"`)) {
		t.Errorf("the reference is %s", ref)
	}
}
