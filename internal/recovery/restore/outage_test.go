//go:build system

package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// runUntilRequest interrupts a restore at the first request that matches, which does not reach the
// store. It reports whether there was such a request.
func runUntilRequest(t *testing.T, b *catalogtest.Bucket, o Options, matches func(op, key string) bool) bool {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	b.SetHook(func(_ context.Context, op, key string) error {
		if ctx.Err() == nil && !matches(op, key) {
			return nil
		}
		interrupt()
		return objstore.ErrTransient
	})
	defer b.SetHook(nil)
	_, err := Run(ctx, o)
	if ctx.Err() == nil {
		check(t, err)
	}
	return err != nil
}

// The same command completes a restore or a rehearsal that was interrupted at any request.
func TestInterruptedAtEveryRequest(t *testing.T) {
	for _, as := range []string{"", "clone"} {
		interrupted := true
		for n := int64(1); interrupted && !t.Failed(); n++ {
			t.Run(fmt.Sprint(as, n), func(t *testing.T) {
				b, v, o, _ := group(t)
				v.Log("t-0").Upload(0, 10)
				v.PutManifests()
				o.As = as
				var requests atomic.Int64
				interrupted = runUntilRequest(t, b, o, func(_, _ string) bool { return requests.Add(1) == n })
				if interrupted {
					if got := mustRun(t, o); got.Segments != 1 {
						t.Errorf("%+v", got)
					}
				}
				check(t, mounted(t, o.Root, b).Owner.Check(t.Context()))
			})
		}
	}
}

// interruptedClaim returns a restore whose claim has not reached the store.
func interruptedClaim(t *testing.T) (*catalogtest.Bucket, *catalogtest.Replica, Options) {
	b, v, o, _ := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	isClaim := func(op, key string) bool { return op == "put" && key == bucket.OwnerKey(o.Prefix, o.Volume) }
	if !runUntilRequest(t, b, o, isClaim) {
		t.Fatal("the restore has made no claim")
	}
	return b, v, o
}

func TestInterruptedClaimYieldsToTheMount(t *testing.T) {
	_, v, o := interruptedClaim(t)
	v.Claim(time.Second)
	if _, err := runAsPredicted(t, o); err == nil || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("the resumed restore: %v", err)
	}
}

func TestInterruptedClaimYieldsToALaterRestore(t *testing.T) {
	b, _, o := interruptedClaim(t)
	later := o
	later.Root = open(t, t.TempDir())
	mustRun(t, later)
	if _, err := runAsPredicted(t, o); !errors.Is(err, ownership.ErrNotOwner) {
		t.Errorf("the resumed restore: %v", err)
	}
	check(t, mounted(t, later.Root, b).Owner.Check(t.Context()))
	o.Explicit = true
	o.TakeOver = true
	mustRun(t, o)
}

// A restore that had only to move its files into place must not succeed without the volume.
func TestCompletedRestoreHasLostItsClaim(t *testing.T) {
	b, v, o, _ := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	crashAt(t, o, "finish:complete:done")
	later := o
	later.Root = open(t, t.TempDir())
	mustRun(t, later)
	if _, err := runAsPredicted(t, o); err == nil || !strings.Contains(err.Error(), "--older") {
		t.Fatalf("the resumed restore: %v", err)
	}
	o.Older = true
	mustRun(t, o)
	check(t, mounted(t, o.Root, b).Owner.Check(t.Context()))
}

// The claim of the state that --older replaces is not the restore's own.
func TestCompletedRestoreIgnoresTheOutdatedClaim(t *testing.T) {
	b, v, o, _ := group(t)
	v.Log("t-0").Upload(0, 10)
	v.PutManifests()
	mustRun(t, o)
	key := bucket.OwnerKey(o.Prefix, v.Name)
	outdated, _ := b.Bytes(key)
	o.Older = true
	crashAt(t, o, "finish:complete:done")
	b.Object(key, outdated, nil)
	if _, err := runAsPredicted(t, o); err == nil || !strings.Contains(err.Error(), "has claimed") {
		t.Errorf("the resumed restore: %v", err)
	}
}
