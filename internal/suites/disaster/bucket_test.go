package disaster

import (
	"bytes"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// testBucket is the store, and a ledger of who wrote each object in which state.
type testBucket struct {
	store   *sim.Store
	damaged bool // the scenario has damaged something

	mu      sync.Mutex // guards the fields below and the objects
	objects map[string]*object
	batches map[string]*batch // by their bytes
}

// brokerState is a broker's state after a step of the scenario. It is immutable.
type brokerState struct {
	replicas map[string]replicaState
	removed  map[replicaKey]replicaState // the last states of the directories that it has removed
}

type replicaKey struct{ name, topicID string }

type replicaState struct {
	replica   *replica
	tip       *batch
	start     uint64
	firstBase uint64 // of the first segment
	epochs    []epochEntry
}

type damage string

const (
	intact   damage = ""
	lost     damage = "lost"
	flipped  damage = "flipped"
	archived damage = "archived"
	stale    damage = "stale"
)

// object is the ledger's entry for one PUT.
type object struct {
	key       string
	data      []byte
	content   []byte // data, decrypted and decompressed
	writer    *broker
	state     *brokerState // of the writer; nil before its broker has started
	overtaken bool         // the broker reached that state only while the PUT was in flight
	time      time.Time
	previous  *object // the version that this one has replaced
	damage    damage
	deletedBy *broker // nil unless tierfs has deleted it
	deleted   time.Time
	metadata  map[string]string

	deletedBelow uint64 // the log start offset when a segment was uploaded, at most the segment's end

	batches  []*batch               // of a segment
	manifest *bucket.Manifest       // of a partition
	volume   *bucket.VolumeManifest // of a volume
	final    *replicaKey            // of a final manifest
	removed  replicaState           // what that describes
	kept     *bucket.FinalManifest  // of a final manifest or a history manifest
	index    *tail.Index
	indexed  map[string]replicaState // what the entries of index describe, by topic id
}

func (o *object) exists() bool { return o.deletedBy == nil && o.damage != lost }

func isShared(key string) bool { return strings.Contains(key, "/_shared/") }

func sidecarKey(key string) string { return strings.TrimSuffix(key, ".log") + ".side" }

// client is the store as one volume, or one command for that volume, uses it.
type client struct {
	objstore.Store
	bucket *testBucket
	user   *broker
}

func (c client) Put(ctx context.Context, key string, body objstore.Body, options objstore.PutOptions) (objstore.PutResult, error) {
	sent := c.user.state.Load()
	if err := c.admitPut(ctx, key, body); err != nil {
		return objstore.PutResult{}, err
	}
	result, err := c.Store.Put(ctx, key, body, options)
	if err != nil {
		return result, err
	}
	c.noteChange("put", key)
	k := c.bucket
	k.mu.Lock()
	defer k.mu.Unlock()
	o := &object{key: key, writer: c.user, state: c.user.state.Load(), time: time.Now(), previous: k.objects[key]}
	o.metadata = maps.Clone(options.Metadata)
	o.overtaken = o.state != sent
	o.data, _ = k.store.Bytes(key)
	k.objects[key], o.content = o, o.data
	if s := c.user.w.settings; s != nil {
		var err error
		o.content, err = s.decode(key, o.data, options.Metadata)
		if err != nil {
			c.user.w.t.Errorf("%s has written %s: %v", c.user.name, key, err)
		}
	}
	switch name := path.Base(key); {
	case path.Ext(name) == ".log":
		o.batches, _ = k.parseLocked(o.content)
		if len(o.batches) > 0 {
			o.deletedBelow = o.batches[len(o.batches)-1].everDeleted()
		}
	case strings.HasPrefix(name, "tail-"):
		if c.user.w.reordering != nil { // the round has waited for its packs
			o.state = c.user.roundState.Load()
		}
		var err error
		o.index, err = tail.Decode(o.content)
		if err == nil {
			o.indexed = o.indexedStates()
		}
		return result, err
	case strings.HasPrefix(name, "deleted-"):
		m, err := bucket.DecodeManifest[bucket.FinalManifest](o.content)
		_, topicID, _ := strings.Cut(string(m.Manifest.Files[topicFile]), "topic_id: ")
		o.final = &replicaKey{m.Manifest.Path, topicID}
		o.kept = &m
		if o.previous != nil {
			o.removed = o.previous.removed
		} else if o.state != nil {
			o.removed = o.state.removed[*o.final]
		}
		return result, err
	case strings.HasPrefix(name, "history-"):
		m, err := bucket.DecodeManifest[bucket.FinalManifest](o.content)
		o.kept = &m
		return result, err
	case name == "manifest":
		m, err := bucket.DecodeManifest[bucket.VolumeManifest](o.content)
		o.volume = &m
		return result, err
	case strings.HasPrefix(name, "manifest-"):
		m, err := bucket.DecodeManifest[bucket.Manifest](o.content)
		o.manifest = &m
		return result, err
	}
	return result, nil
}

func (c client) Delete(ctx context.Context, keys ...string) error {
	name := strings.Join(keys, " ")
	if o := c.bucket.object(name); o != nil && o.isHistory() && o.kept.History.Cleaned {
		name += " cleaned" // otherwise only a random id orders the two history manifests of a partition
	}
	c.user.w.scheduler.admit(ctx, "delete", name)
	if err := c.Store.Delete(ctx, keys...); err != nil {
		return err
	}
	c.bucket.mu.Lock()
	defer c.bucket.mu.Unlock()
	for _, key := range keys {
		c.noteChange("delete", key)
		if o := c.bucket.objects[key]; o != nil && o.deletedBy == nil {
			o.deletedBy = c.user
			o.deleted = time.Now()
		}
	}
	return nil
}

func (k *testBucket) register(b *batch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.batches[string(b.data)] = b
}

// parse returns the batches of a segment. ok is false if it has bytes that no producer wrote.
func (k *testBucket) parse(data []byte) (batches []*batch, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.parseLocked(data)
}

func (k *testBucket) parseLocked(data []byte) (batches []*batch, ok bool) {
	for _, part := range splitBatches(data) {
		b := k.batches[string(part)]
		if b == nil {
			return nil, false
		}
		batches = append(batches, b)
	}
	return batches, true
}

// ledger is a copy of the bucket's ledger at one moment.
type ledger map[string]*object

func (k *testBucket) ledger() ledger {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := make(ledger, len(k.objects))
	for key, o := range k.objects {
		l[key] = new(*o)
	}
	return l
}

// fork returns an independent copy of the bucket.
func (k *testBucket) fork() *testBucket {
	return &testBucket{store: k.store.Clone(), damaged: k.damaged, objects: k.ledger(), batches: k.batches}
}

func (k *testBucket) object(key string) *object {
	k.mu.Lock()
	defer k.mu.Unlock()
	if o := k.objects[key]; o != nil {
		return new(*o)
	}
	return nil
}

func (l ledger) all(keep func(*object) bool) (objects []*object) {
	for _, key := range slices.Sorted(maps.Keys(l)) {
		if keep(l[key]) {
			objects = append(objects, l[key])
		}
	}
	return objects
}

// pendingDeletion reports whether a volume has announced the deletion of a shared upload.
func (l ledger) pendingDeletion(upload *object) bool { return len(l.siblings(upload, ".doomed")) > 0 }

// siblings returns the existing objects with an extension that belong to a shared upload.
func (l ledger) siblings(upload *object, extension string) (objects []*object) {
	stem := strings.TrimSuffix(upload.key, "log")
	for key, o := range l {
		if strings.HasPrefix(key, stem) && strings.HasSuffix(key, extension) && o.exists() {
			objects = append(objects, o)
		}
	}
	return objects
}

// readable reports whether a reader of the segment object key can get its bytes: from that object,
// or from another upload in the same folder of shared objects.
func (l ledger) readable(key string) bool {
	for _, o := range l {
		same := o.key == key || (isShared(key) && o.batches != nil && path.Dir(o.key) == path.Dir(key) && !l.pendingDeletion(o))
		if same && o.exists() && o.damage == intact {
			return true
		}
	}
	return false
}

// damageObject damages an object. position selects the bit to flip.
func (k *testBucket) damageObject(ctx context.Context, key string, how damage, position int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	o := k.objects[key]
	if o == nil || !o.exists() || o.damage != intact || (how == stale && o.previous == nil) {
		return nil
	}
	k.damaged = true
	switch how {
	case lost:
		o.damage = lost
		return k.store.Delete(ctx, key)
	case flipped:
		k.store.Corrupt(key, func(data []byte) []byte {
			at := position / 8 % len(data)
			if bytes.Equal(o.content, o.data) {
				at = skipLeaderEpoch(o.batches, at)
			}
			data[at] ^= 1 << (position % 8)
			return data
		})
	case archived:
		k.store.Archive(key, true)
	case stale:
		o = o.previous
		k.objects[key], o.deletedBy = o, nil
		defer k.store.Touch(key, o.time)
		o.damage = stale
		return storetest.ErrOf(k.store.Put(ctx, key, objstore.BytesBody(o.data), objstore.PutOptions{}))
	}
	o.damage = how
	return nil
}

// skipLeaderEpoch moves a position out of a batch's leader epoch. Kafka's checksum does not cover
// these four bytes, so a cold read cannot detect a flipped bit there.
func skipLeaderEpoch(batches []*batch, position int) int {
	inBatch := position
	for _, b := range batches {
		if 12 <= inBatch && inBatch < 16 {
			return position + 4
		}
		inBatch -= len(b.data)
	}
	return position
}

// move copies every object below a prefix to another prefix, and deletes the originals. The copies
// have the present time, as after `aws s3 sync`.
func (k *testBucket) move(ctx context.Context, from, to string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range slices.Collect(maps.Keys(k.objects)) {
		rest, below := strings.CutPrefix(key, from+"/")
		if !below {
			continue
		}
		o := k.objects[key]
		delete(k.objects, key)
		o.key = to + "/" + rest
		k.objects[o.key] = o
		info, err := k.store.Head(ctx, key)
		if err != nil {
			continue // it is deleted or lost
		}
		data, _ := k.store.Bytes(key)
		if _, err := k.store.Put(ctx, o.key, objstore.BytesBody(data), objstore.PutOptions{Metadata: info.Metadata}); err != nil {
			return err
		}
		k.store.Archive(o.key, info.Archived)
		if err := k.store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// assumeCurrent records that a volume has had the time to publish its log start offsets. If it did
// not rewrite its manifest, the oracle still expects a restore to know them.
func (k *testBucket) assumeCurrent(b *broker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := b.state.Load()
	for _, o := range k.objects {
		if o.writer != b || o.volume == nil || o.damage != intact || o.state == nil {
			continue
		}
		for name, r := range now.replicas {
			if then := o.state.replicas[name]; r.replica != then.replica || r.start > then.start {
				o.state = now
			}
		}
	}
}
