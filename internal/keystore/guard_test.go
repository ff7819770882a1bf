package keystore

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func TestGuard(t *testing.T) {
	const id = "0123456789abcdef"
	const stem = "p/_shared/g/orders-0/00000000000000000000-" + id + id + "/" + id
	f, s := newFixture(t), using(t, newIdentity(t))
	r := f.command(s)
	put := func(key, body string) error {
		return storetest.ErrOf(r.Guard(f.store).Put(t.Context(), key, objstore.BytesBody([]byte(body)), objstore.PutOptions{}))
	}
	for _, key := range []string{
		bucket.OwnerKey("p", "v"), bucket.HeartbeatKey("p", "v", 1), "probe-abc2", "p/probe-abc2-bad", "p/_shared/g/members/p/v",
		stem + "." + id + ".ref", stem + "." + id + ".doomed", stem + ".bad", "p/_shared/g/orders-0/0-" + id + "/claim.1",
		bucket.ClusterRemovalKey("p", "c"),
	} {
		must(t, put(key, "{}"))
	}
	for _, key := range []string{
		stem + ".log", stem + ".side", "p/v/_shared/g/members/" + id + "/0-" + id + ".log", "p/v/.tierfs/tail-1", "p/v/.tierfs/future", "p/_status/owner.summary",
		bucket.VolumeManifestKey("p", "v"), bucket.ClusterStateKey("p", "v"), bucket.ConfirmationKey("p", "v", id),
		bucket.MailboxDir("p", "c") + "/request", bucket.MailboxDir("p", "c") + "/" + id + "-v",
		bucket.LeaseKey("p", "c"), bucket.PointDir("p", "c") + "/20260101T000000.000Z-" + id + "-" + id,
	} {
		r.Configure(s)
		if err := put(key, "{}"); !errors.Is(err, objstore.ErrInvalid) {
			t.Errorf("%s in the clear: %v", key, err)
		}
		must(t, put(key, ageMagic+"…"))
		r.Configure(Settings{DecryptOnly: true})
		must(t, put(key, "{}"))
	}
}
