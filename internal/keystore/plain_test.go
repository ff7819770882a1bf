package keystore

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// putVolume stores the owner object and the manifest of a volume, whose name is also its id.
func (f fixture) putVolume(keys codec.Keys, name, cluster string) {
	ctx, meta := f.t.Context(), "cluster.id="+cluster
	owner, err := json.Marshal(bucket.Owner{Volume: name, Broker: meta})
	must(f.t, err)
	must(f.t, storetest.ErrOf(f.store.Put(ctx, bucket.OwnerKey(f.prefix, name), objstore.BytesBody(owner), objstore.PutOptions{})))
	encoded, err := bucket.EncodeManifest(bucket.VolumeManifest{Volume: name, Files: map[string][]byte{bucket.MetaFile: []byte(meta)}})
	must(f.t, err)
	key := bucket.VolumeManifestKey(f.prefix, name)
	sealed, err := codec.Seal(ctx, keys, key, encoded)
	must(f.t, err)
	must(f.t, storetest.ErrOf(f.store.Put(ctx, key, objstore.BytesBody(sealed), objstore.PutOptions{})))
}

// deniedStore refuses all reads while denied is set, as with credentials that are not in effect yet.
type deniedStore struct {
	objstore.Store
	denied atomic.Bool
}

func (s *deniedStore) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if s.denied.Load() {
		return objstore.Page{}, objstore.ErrAuth
	}
	return s.Store.List(ctx, prefix, after, opts)
}

func (s *deniedStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	if s.denied.Load() {
		return objstore.Info{}, objstore.ErrAuth
	}
	return s.Store.Head(ctx, key)
}

func TestDeniedRequestsAllowNoPlainUploads(t *testing.T) {
	f := newFixture(t)
	f.putVolume(f.mount(using(t, newIdentity(t)), newDisk(t)), "other", "ours")
	store := &deniedStore{Store: f.store}
	store.denied.Store(true)
	r := New(Options{Store: store, Prefix: f.prefix, SharePrefix: f.prefix})
	defer r.Close()
	r.Maintain(Volume{Root: newDisk(t), Identity: func() (_, _, _ string) { return "own", "own", "ours" }})
	if _, err := r.Active(t.Context()); !errors.Is(err, objstore.ErrAuth) {
		t.Errorf("while the store denies all requests: %v", err)
	}

	store.denied.Store(false)
	_, err := r.Active(t.Context())
	failsWith(t, err, "volume other of this cluster encrypts")
}

func TestVolumeWithoutAnIdentity(t *testing.T) {
	for name, test := range map[string]struct {
		other    string // the cluster of the volume that encrypts
		uploaded bool
		settings Settings
		refused  bool
	}{
		"new in a cluster that encrypts":      {other: "ours", refused: true},
		"new beside a volume of any cluster":  {other: "", refused: true},
		"new beside another cluster":          {other: "theirs"},
		"new, with decrypt_only":              {other: "ours", settings: Settings{DecryptOnly: true}},
		"not yet reached by the introduction": {other: "ours", uploaded: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.putVolume(f.mount(using(t, newIdentity(t)), newDisk(t)), "other", test.other)
			r := f.command(test.settings)
			var cluster string
			r.Maintain(Volume{Root: newDisk(t), Identity: func() (_, _, _ string) { return "own", "own", cluster }})

			// The directory is mounted before it is formatted.
			f.putVolume(r, "own", "")
			if test.uploaded {
				f.putVolume(codec.StaticKeys(nil), "own", "ours")
			}
			cluster = "ours"

			key, err := r.Active(t.Context())
			if test.refused {
				failsWith(t, err, "encryption.identity_file")
				failsWith(t, r.Status().Problem, "volume other of this cluster encrypts")
			} else if key != nil || err != nil {
				t.Errorf("got %v, %v", key, err)
			}
		})
	}
}
