//go:build nightly

package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// TestOwnerOnEveryStore checks that exactly one of two backing directories of a volume owns it, on
// every store and however their claims interleave.
func TestOwnerOnEveryStore(t *testing.T) {
	microsoft, google := azuretest.Start(t), gcstest.Start(t)
	amazon := s3test.Start(t)
	plain := proxytest.Start(t, amazon.Endpoint)
	plain.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("If-None-Match") == "" {
			return false
		}
		w.WriteHeader(http.StatusNotImplemented)
		return true
	})
	s3 := func(endpoint string) location.Config {
		return location.Config{Backend: "s3", S3: location.S3{
			Bucket: amazon.Bucket(t), Endpoint: endpoint, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey, URLStyle: "path",
		}}
	}
	opened := func(c location.Config) func(*testing.T) objstore.Store {
		return func(t *testing.T) objstore.Store {
			s, _, err := backend.Open(t.Context(), c, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = storeconn.Close(s) })
			return s
		}
	}
	for _, store := range []struct {
		name string
		open func(*testing.T) objstore.Store
	}{
		{"fs", opened(location.Config{Backend: "fs", FS: location.FS{Path: t.TempDir()}})},
		{"sim", func(*testing.T) objstore.Store { return sim.New(sim.Options{}) }},
		{"sim without conditional writes", func(*testing.T) objstore.Store { return sim.New(sim.Options{NoConditional: true}) }},
		{"s3", opened(s3(amazon.Endpoint))},
		{"s3 without conditional writes", opened(s3(plain.URL))},
		{"gcs", opened(location.Config{Backend: "gcs", GCS: location.GCS{Bucket: google.Bucket(nil), Endpoint: google.Endpoint}})},
		{"azure", opened(location.Config{Backend: "azure", Azure: location.Azure{
			Account: azuretest.Account, AccountKey: azuretest.AccountKey, Container: microsoft.Container(t), Endpoint: microsoft.Endpoint,
		}})},
	} {
		t.Run(store.name, func(t *testing.T) {
			s := bucket.Plain(store.open(t))
			for name, test := range map[string]func(*testing.T, *claims){
				"two at once": twoAtOnce, "two at once, settings without conditional writes": twoUnconditional,
				"a clone": aClone, "a lost answer": lostResponse, "a lost answer, retried": lostResponseRetried,
			} {
				t.Run(name, func(t *testing.T) {
					test(t, &claims{t: t, store: s, prefix: strings.ReplaceAll(name, " ", "-"), first: !strings.Contains(store.name, "without")})
				})
			}
		})
	}
}

// claims creates competing backing directories for one new volume.
type claims struct {
	t             *testing.T
	store         *bucket.Bucket
	prefix        string
	first         bool // the store supports conditional writes
	unconditional bool // the settings disable conditional writes
}

// newBackingDir creates a backing directory. If of is not empty, it copies that directory's state.
func (c *claims) newBackingDir(of string) string {
	c.t.Helper()
	dir := c.t.TempDir()
	files := map[string]string{"volume": `{"id":"0123456789abcdef0123456789abcdef","name":"orders"}`}
	for _, name := range []string{"volume", "epoch"} {
		if b, err := os.ReadFile(filepath.Join(of, ".tierfs", name)); err == nil && of != "" {
			files[name] = string(b)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, ".tierfs"), 0o700); err != nil {
		c.t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, ".tierfs", name), []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	return dir
}

func (c *claims) open(dir string, store *bucket.Bucket, take bool) *volume.Volume {
	c.t.Helper()
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	v, err := volume.Open(c.t.Context(), volume.Options{Root: root, Store: store, Prefix: c.prefix, TakeOwnership: take, Unconditional: c.unconditional})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		_ = v.Close()
		_ = unix.Close(root)
	})
	return v
}

// owns checks that v owns its volume.
func (c *claims) owns(v *volume.Volume) {
	c.t.Helper()
	if err := errors.Join(v.Owner.Check(c.t.Context()), v.Owner.Err()); err != nil {
		c.t.Errorf("it does not own its volume: %v", err)
	}
}

// refused checks that v does not own its volume, for the given reason.
func (c *claims) refused(v *volume.Volume, why string) {
	c.t.Helper()
	err := v.Owner.Check(c.t.Context())
	if !errors.Is(err, ownership.ErrNotOwner) || !errors.Is(v.Owner.Err(), ownership.ErrNotOwner) || !strings.Contains(err.Error(), why) || strings.Contains(err.Error(), "\n") {
		c.t.Errorf("%v; want %q", err, why)
	}
}

func twoUnconditional(t *testing.T, c *claims) {
	c.first, c.unconditional = false, true
	twoAtOnce(t, c)
}

// twoAtOnce makes two mounts both find the volume without an owner before either claims it.
func twoAtOnce(t *testing.T, c *claims) {
	var met sync.WaitGroup
	met.Add(2)
	var all sync.WaitGroup
	volumes, errs := make([]*volume.Volume, 2), make([]error, 2)
	for i := range volumes {
		once := sync.OnceFunc(func() { met.Done(); met.Wait() })
		volumes[i] = c.open(c.newBackingDir(""), bucket.Plain(&faultyPutStore{Store: c.store, before: func(o objstore.PutOptions) {
			if o.IfAbsent && c.unconditional {
				t.Error("it was asked for a conditional write")
			}
			once()
		}}), false)
		all.Go(func() { errs[i] = volumes[i].Owner.Check(t.Context()) })
	}
	all.Wait()
	if both := errs[0] == nil && errs[1] == nil; both && c.first {
		t.Error("both were told that they own the volume")
	}
	owners := 0
	for i, v := range volumes { // without conditional writes, both may own it briefly
		err := v.Owner.Check(t.Context())
		switch {
		case err == nil && errs[i] == nil:
			owners++
		case !errors.Is(err, ownership.ErrNotOwner) || (errs[i] != nil && !errors.Is(errs[i], ownership.ErrNotOwner)):
			t.Errorf("%v, then %v", errs[i], err)
		case !strings.Contains(err.Error(), "instance") && !strings.Contains(err.Error(), "copy"):
			t.Errorf("it does not say why: %v", err)
		}
	}
	if owners != 1 {
		t.Errorf("%d own the volume: %v", owners, errs)
	}
}

func aClone(_ *testing.T, c *claims) {
	dir := c.newBackingDir("")
	original := c.open(dir, c.store, false)
	c.owns(original)
	clone := c.newBackingDir(dir)
	c.refused(c.open(clone, c.store, false), "the directory is a copy, or was moved to another machine or disk; if the original is permanently gone, mount with --take-ownership")
	c.owns(original)
	c.owns(c.open(c.newBackingDir(dir), c.store, true))
	c.refused(original, "was taken over by instance")
}

// lostResponse loses the response to a claim. The mount's next attempt must recognize that claim.
func lostResponse(t *testing.T, c *claims) {
	dir := c.newBackingDir("")
	v := c.open(dir, bucket.Plain(&faultyPutStore{Store: c.store, lose: 1}), false)
	if err := v.Owner.Check(t.Context()); !errors.Is(err, objstore.ErrTransient) {
		t.Fatalf("an answer was lost, but: %v", err)
	}
	c.owns(v)
	if epoch, err := os.ReadFile(filepath.Join(dir, ".tierfs/epoch")); err != nil || !strings.Contains(string(epoch), `"claimed":true`) {
		t.Errorf("%s, %v: it is not noted that the store knows the volume", epoch, err)
	}
	if err := v.Close(); err != nil {
		t.Error(err)
	}
	c.owns(c.open(dir, c.store, false))
}

func lostResponseRetried(_ *testing.T, c *claims) {
	lost := &faultyPutStore{Store: c.store, lose: 1}
	c.owns(c.open(c.newBackingDir(""), bucket.Plain(objstore.WithRetry(lost, objstore.RetryOptions{})), false))
	if lost.lose != 0 {
		c.t.Error("no answer was lost")
	}
}

// faultyPutStore is a store that can delay its PUTs or lose their first responses.
type faultyPutStore struct {
	objstore.Store
	before func(objstore.PutOptions)
	lose   int
}

func (p *faultyPutStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if p.before != nil {
		p.before(opts)
	}
	result, err := p.Store.Put(ctx, key, body, opts)
	if err == nil && p.lose > 0 {
		p.lose--
		return result, objstore.ErrTransient
	}
	return result, err
}
