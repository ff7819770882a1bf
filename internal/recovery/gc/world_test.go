package gc_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/marker"
)

// world is a store and a clock that only moves when all goroutines wait.
type world struct {
	*sim.Store
	t   *testing.T
	opt gc.Options
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		test(&world{s, t, gc.Options{Store: bucket.Plain(s), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix}})
	})
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// broker returns a mounted volume that has uploaded or adopted some segments, and has no manifest.
func (w *world) broker(name string, segments int) *replicatest.Broker {
	w.t.Helper()
	b := replicatest.New(w.t, w.Store, name, segments)
	b.Upload()
	return b
}

// lost adds a volume whose mount has failed an hour ago, after it wrote its manifests.
func (w *world) lost(name string, segments int) *replicatest.Broker {
	w.t.Helper()
	b := w.broker(name, segments)
	b.WriteManifests()
	b.Close()
	time.Sleep(time.Hour)
	return b
}

func (w *world) put(key, content string) {
	w.t.Helper()
	w.do(storetest.ErrOf(w.Put(w.t.Context(), key, objstore.BytesBody([]byte(content)), objstore.PutOptions{})))
}

func (w *world) putJSON(key string, content any) {
	w.t.Helper()
	b, err := json.Marshal(content)
	w.do(err)
	w.put(key, string(b))
}

func (w *world) owner(dir string) bucket.Owner {
	w.t.Helper()
	b, _ := w.Bytes(dir + "/owner")
	owner, err := bucket.ParseOwner(b)
	w.do(err)
	return owner
}

// keys returns the keys that contain all of some words.
func (w *world) keys(words ...string) []string {
	return slices.DeleteFunc(w.Keys(), func(key string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(key, word) })
	})
}

// refs returns the keys of the references that name a volume.
func (w *world) refs(dir string) []string {
	return slices.DeleteFunc(w.keys(".ref"), func(key string) bool {
		b, _ := w.Bytes(key)
		return share.VolumeOf(b) != dir
	})
}

// asReleased removes the ids from all references, as the released versions wrote them.
func (w *world) asReleased() {
	for _, key := range w.keys(".ref") {
		w.Corrupt(key, func(b []byte) []byte { return fmt.Appendf(nil, `{"volume":%q}`, share.VolumeOf(b)) })
	}
}

// copyTo copies all objects under the prefix to another one, as a tool does.
func (w *world) copyTo(prefix string) {
	w.t.Helper()
	for _, key := range w.Keys() {
		info, err := w.Head(w.t.Context(), key)
		w.do(err)
		b, _ := w.Bytes(key)
		to := prefix + strings.TrimPrefix(key, replicatest.Prefix)
		w.do(storetest.ErrOf(w.Put(w.t.Context(), to, objstore.BytesBody(b), objstore.PutOptions{Metadata: info.Metadata})))
	}
}

// derive writes the objects of a volume at dir that has the segments of the one at from. It reads
// the private ones there. If references is set, it takes references of its own on the shared ones.
func (w *world) derive(dir, from string, owner bucket.Owner, references bool) {
	w.t.Helper()
	w.putJSON(dir+"/owner", owner)
	w.putJSON(bucket.HeartbeatKey("", dir, owner.Epoch), bucket.Heartbeat{Volume: owner.Volume, Epoch: owner.Epoch})
	group := share.Group{Store: bucket.Plain(w.Store), Volume: dir, ID: owner.Volume}
	for _, key := range w.keys(from + "/.tierfs/manifest-") {
		b, _ := w.Bytes(key)
		m, err := bucket.DecodeManifest[bucket.Manifest](b)
		w.do(err)
		for id, reg := range m.Registry {
			reg.Apart = owner.CloneOf != ""
			m.Registry[id] = reg
		}
		for i, rec := range m.Records {
			if references && rec.Shared() {
				m.Records[i].RefID = marker.RefID(marker.NewUploadID())
				w.do(group.PutRef(w.t.Context(), bucket.Stem(m.Registry[rec.Incarnation.String()].Stem(rec)), m.Records[i].RefID))
			}
		}
		b, err = bucket.EncodeManifest(m)
		w.do(err)
		w.put(dir+strings.TrimPrefix(key, from), string(b))
	}
}

// clone is [world.derive] for `restore --as` or a fork.
func (w *world) clone(dir, of string, references bool) {
	w.t.Helper()
	w.derive(dir, of, bucket.Owner{Volume: "id of " + dir, Epoch: 1, WritesHeartbeats: true, CloneOf: w.owner(of).Volume}, references)
}

func (w *world) list() map[string]gc.Volume {
	w.t.Helper()
	volumes, err := gc.List(w.t.Context(), w.opt)
	w.do(err)
	byName := map[string]gc.Volume{}
	for _, v := range volumes {
		byName[v.Name] = v
	}
	return byName
}

func (w *world) prepare(t gc.Target) *gc.Plan {
	w.t.Helper()
	before := w.Keys()
	p, err := gc.Prepare(w.t.Context(), w.opt, t)
	w.do(err)
	w.same("keys after Prepare", w.Keys(), before)
	return p
}

func (w *world) plan(name string) *gc.Plan {
	w.t.Helper()
	return w.prepare(gc.Target{Volume: name})
}

func (w *world) run(p *gc.Plan) error {
	_, err := p.Run(w.t.Context())
	return err
}

// remove removes a volume, and checks which records the plan says are lost.
func (w *world) remove(name string, lost ...string) {
	w.t.Helper()
	p := w.plan(name)
	w.do(w.run(p))
	w.same("lost records", p.Lost, lost)
}

// same compares two values by their text.
func (w *world) same(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

var none []string
