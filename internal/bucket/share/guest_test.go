package share

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// A guest does not delay the uploads of a group's replicas. Although it is alone in its own group,
// it puts no deletion notice on an upload that they reference.
func TestGuest(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, store, dir := t.Context(), sim.New(sim.Options{}), bucket.GroupDir("p", "old")
	replica, guest := &Group{Store: bucket.Plain(store), Volume: "p/replica"}, &Group{Store: bucket.Plain(store), Volume: "p/guest"}
	var membership Guest
	must(membership.Join(ctx, guest, dir))
	must(guest.Announce(ctx, bucket.GroupDir("p", "new"), "t-0"))
	guest.aloneSince = time.Now().Add(-aloneAfter)

	var roster Roster
	must(replica.Announce(ctx, dir, "t-0"))
	must(roster.Refresh(ctx, replica, dir, []string{"t-0"}))
	if others, replicas := replica.Others(), roster.replicas(replica, "t-0"); len(others) != 1 || len(replicas) > 0 {
		t.Errorf("members %v, replicas %v", others, replicas)
	}

	upload := bucket.FolderOf(dir+"/t-0", 0, [16]byte{}).Upload(1)
	must(replica.PutRef(ctx, upload, 1))
	must(guest.PutRef(ctx, upload, 2))
	_, err := guest.Release(ctx, &Release{Upload: upload, RefID: 2})
	must(err)
	must(membership.Update(ctx, guest, nil))
	for _, key := range store.Keys() {
		if strings.HasPrefix(key, dir) && key != upload.Ref(1) && key != MemberKey(dir, replica.Volume) {
			t.Errorf("the guest has left %s", key)
		}
	}
}
