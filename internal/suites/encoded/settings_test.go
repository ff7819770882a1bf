//go:build system

package encoded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/evict"
)

const both = remote.Compressed | remote.Encrypted

func newKey(t *testing.T) *codec.Key {
	key, err := codec.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// withSettings returns a store whose uploads get an encoding. It has keys only if it encrypts.
func withSettings(store *bucket.Bucket, encoding uint32, keys ...*codec.Key) *bucket.Bucket {
	if encoding&remote.Encrypted != 0 {
		store = store.WithKeys(codec.StaticKeys(keys))
	}
	if encoding&remote.Compressed != 0 {
		always := func(string) bucket.Mode { return bucket.CompressAlways }
		store = store.WithCompression(bucket.NewCompression(bucket.CompressionOptions{Mode: always}))
	}
	return store
}

// Two replicas share an upload if both encrypt or neither does, regardless of compression. So an
// encrypting replica never adopts a plain object, and one without a key never an encrypted object.
func TestReplicasWithDifferentSettings(t *testing.T) {
	for first := range both + 1 {
		for second := range both + 1 {
			t.Run(fmt.Sprintf("encodings %d and %d", first, second), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					raw, key := sim.New(sim.Options{}), newKey(t)
					a := newBrokerOn(t, raw, "a", withSettings(bucket.Plain(raw), first, key))
					b := newBrokerOn(t, raw, "b", withSettings(bucket.Plain(raw), second, key))
					a.tierOut()
					b.tierOut()
					share, want := first&remote.Encrypted == second&remote.Encrypted, second
					if share {
						want = first
					}
					b.open()
					for i := range sealed {
						if own, theirs := b.marker(i), a.marker(i); own.Encoding != want || (own.UploadID == theirs.UploadID) != share {
							t.Errorf("segment %d has the marker %+v; the first replica has %+v", i, own, theirs)
						}
						b.do(b.read(i))
					}
					if found := b.deepCheck(); len(found) > 0 {
						t.Errorf("findings: %+v", found)
					}
				})
			})
		}
	}
}

// A replica that lacks the key of a shared upload does not adopt it, evicts nothing against it, and
// does not report damage. It finds such uploads after a rotation, which keeps the key of the digests.
func TestReplicaThatCannotDecrypt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw, old, rotated := sim.New(sim.Options{}), newKey(t), newKey(t)
		rotated.DigestKey = old.DigestKey
		a := newBrokerOn(t, raw, "a", withSettings(bucket.Plain(raw), both, rotated, old))
		b := newBrokerOn(t, raw, "b", a.store)
		c := newBrokerOn(t, raw, "c", withSettings(bucket.Plain(raw), both, old))
		a.Upload()
		b.Upload()
		time.Sleep(time.Hour) // the first uploader's claims expire
		c.tierOut()
		b.store = c.store // it loses the key of the uploads that it has adopted
		b.open()
		for i := range sealed {
			c.do(c.read(i))
			if c.marker(i).UploadID == a.marker(i).UploadID {
				t.Errorf("segment %d was adopted without its key", i)
			}
			p, s := b.segment(i)
			err := b.Transfers.Evict(t.Context(), p, s)
			if refused, ok := errors.AsType[*volume.Refused](err); !ok || refused.Reason != status.ReasonKey {
				t.Errorf("eviction of segment %d: %v", i, err)
			}
			if got, err := os.ReadFile(b.path(i)); err != nil || !bytes.Equal(got, b.logs[i]) {
				t.Errorf("segment %d is not on the disk: %v", i, err)
			}
		}
		b.Repairer.Repair(t.Context(), time.Now())
		c.Repairer.Repair(t.Context(), time.Now())
		for _, key := range raw.Keys() {
			if strings.HasSuffix(key, ".bad") {
				t.Errorf("an upload is marked as damaged: %s", key)
			}
		}

		b.store = a.store
		b.open()
		b.tierOut()
		for i := range sealed {
			b.do(b.read(i))
			if b.marker(i).UploadID != a.marker(i).UploadID {
				t.Errorf("segment %d was uploaded again", i)
			}
		}
	})
}

// wiretap records the bodies of the first segment's PUTs. While down is set, it fails them after
// reading them.
type wiretap struct {
	objstore.Store
	mu   sync.Mutex
	down bool
	sent [][]byte
}

func (w *wiretap) Put(ctx context.Context, key string, body objstore.Body, options objstore.PutOptions) (objstore.PutResult, error) {
	if strings.HasSuffix(key, bucket.LogSuffix) && options.Metadata["startoffset"] == "0" {
		data, _ := io.ReadAll(body.Reader()) // the bytes before an error would have been sent too
		w.mu.Lock()
		defer w.mu.Unlock()
		w.sent = append(w.sent, data)
		if w.down {
			return objstore.PutResult{}, objstore.ErrTransient
		}
	}
	return w.Store.Put(ctx, key, body, options)
}

// runUploader runs the real uploader until stop is called.
func (b *broker) runUploader() (stop func()) {
	background := uploadtest.New(upload.Options{
		Volume: b.Released, Store: b.store,
		Features: func() objstore.Features { return objstore.Features{EnforcesChecksum: true} },
		Retention: evict.Retention{For: func(string) evict.Rule {
			return evict.Rule{Tiered: true, Age: 1e6 * time.Hour, Size: evict.Unlimited}
		}},
		Disk: func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100}, nil },
	})
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = background.Run(ctx) }) // it only returns nil
	return func() {
		cancel()
		running.Wait()
	}
}

// The backing file of a segment changes between two tries of an upload, where the volume cannot see
// it. No two PUTs have different bytes after the same age header, which fixes the key and the nonces.
func TestSegmentChangesBetweenTries(t *testing.T) {
	for name, tc := range map[string]struct {
		encoding uint32
		restart  bool
	}{
		"retry": {remote.Encrypted, false}, "restart": {remote.Encrypted, true}, "restart with compression": {both, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				raw := sim.New(sim.Options{})
				tap := &wiretap{Store: raw, down: true}
				b := newBrokerOn(t, raw, "a", withSettings(bucket.Plain(tap), tc.encoding, newKey(t)))
				log, index, _ := segmenttest.Kafka(0, 10, 4, 8000) // several chunks of age's payload
				b.do(errors.Join(os.WriteFile(b.path(0), log, 0o644), os.WriteFile(strings.TrimSuffix(b.path(0), "log")+"index", index, 0o644)))
				b.logs[0] = log
				b.open()
				stop := b.runUploader()
				time.Sleep(2 * time.Minute)
				if tc.restart {
					stop()
				}
				tap.mu.Lock()
				tries := len(tap.sent)
				batch := log[len(log)/2:][:len(log)/10]
				batch[len(batch)-100] ^= 1
				segmenttest.KafkaSeal(batch)
				err := os.WriteFile(b.path(0), log, 0o644)
				tap.down = false
				tap.mu.Unlock()
				if tc.restart {
					b.open()
					stop = b.runUploader()
				}
				time.Sleep(time.Hour)
				stop()
				b.do(err)
				if _, s := b.segment(0); tries < 2 || !s.CountsAsUploaded() {
					t.Fatalf("%d tries before the change; the segment is %+v", tries, s)
				}
				requireUniqueNonces(t, tap.sent)
				b.tierOut()
				b.do(b.read(0))
			})
		})
	}
}

func requireUniqueNonces(t *testing.T, bodies [][]byte) {
	t.Helper()
	for i, a := range bodies {
		for j, b := range bodies[:i] {
			if n := min(len(a), len(b)); n > codec.HeaderSize && bytes.HasPrefix(a, b[:codec.HeaderSize]) && !bytes.Equal(a[:n], b[:n]) {
				t.Fatalf("PUTs %d and %d have sealed different bytes under one key and nonce", j, i)
			}
		}
	}
}
