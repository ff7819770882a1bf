//go:build system

package volume

import (
	"errors"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// A mount with another prefix or bucket reads, names the expected location, and changes nothing.
func TestWrongLocation(t *testing.T) {
	for name, c := range map[string]struct {
		base, prefix, says string
		released           bool
	}{
		"prefix":                      {"s3://b", "q", "at s3://b/p, not at s3://b/q", false},
		"prefix without a URL":        {"", "q", `at s3://b/p, not at the prefix "q"`, false},
		"bucket":                      {"s3://c", "p", "at s3://b/p, not at s3://c/p", false},
		"prefix of a released volume": {"s3://b", "q", `at the prefix "p", not at s3://b/q`, true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			w := production(t, "c")
			id := w.v.Owner.Identity().ID
			if c.released {
				w.forgetLocation()
			}
			copied := w.copyDisk()
			for _, disk := range []*world{w, copied} {
				disk.mountAt(c.base, c.prefix)
				disk.wantElsewhere(c.says)
				disk.wantContent(disk.dir("t-0"), first(w), firstLog(w))
			}
			w.mountAt("s3://b", "p")
			claimed(w)
			if got := w.recorded(); w.v.Owner.Identity().ID != id || got.URL != "s3://b/p" || got.Shared != "p/_shared" {
				t.Errorf("after the settings were corrected: %+v", got)
			}
		})
	}
}

// Another share prefix needs an operator, and does not let a copy displace the original.
func TestChangedSharePrefix(t *testing.T) { bubble(t, testChangedSharePrefix) }

func testChangedSharePrefix(t *testing.T) {
	w := production(t, "c")
	copied := w.copyDisk()
	for _, disk := range []*world{copied, w} {
		disk.tune = func(o *Options) { o.Share.Prefix = "other" }
		disk.reopen()
		disk.wantElsewhere(`"p/_shared", not "other/_shared"`)
	}
	if err := copied.v.Owner.Take(t.Context(), false); !errors.Is(err, backing.ErrLocation) {
		t.Errorf("the copy: %v", err)
	}
	w.do(w.v.Owner.Take(t.Context(), false))
	w.reopen()
	claimed(w)
	if w.v.Owner.IsClone() || w.recorded().Shared != "other/_shared" {
		t.Errorf("the original: %+v", w.v.Owner.Identity())
	}
}

// A copy that a released version let claim under another prefix stops, and can be forked there.
func TestCopyClaimedByReleasedVersion(t *testing.T) { bubble(t, testCopyClaimedByReleasedVersion) }

func testCopyClaimedByReleasedVersion(t *testing.T) {
	w := production(t, "c")
	copied := w.copyDisk()
	copied.claimAsReleased("staging")
	copied.wantElsewhere(`the prefix "p"`)
	copied.takeOwnership = true
	copied.reopen()
	claimed(copied)
	if copied.cloneOf() != w.v.Owner.Identity().ID {
		t.Errorf("it is no fork: %+v", copied.v.Owner.Identity())
	}
}

// Nothing forks by accident, without its segments, or over a volume that is in use.
func TestForkIsRefused(t *testing.T) { bubble(t, testForkIsRefused) }

func testForkIsRefused(t *testing.T) {
	w := production(t, "c")
	id := w.v.Owner.Identity().ID
	one, other := w.copyDisk(), w.copyDisk()
	w.takeOwnership = true
	w.mountAt("s3://b", "mistyped")
	w.wantElsewhere("this disk is the original")

	one.mountAt("s3://b", "staging")
	one.do(one.v.Owner.Take(t.Context(), false))
	other.mountAt("s3://b", "staging")
	if err := other.v.Owner.Take(t.Context(), false); !errors.Is(err, backing.ErrLocation) || other.v.Owner.Identity().ID != id {
		t.Errorf("a second fork under one prefix: %v", err)
	}
	other.store = sim.New(sim.Options{})
	other.mountAt("s3://c", "p")
	if err := other.v.Owner.Take(t.Context(), false); !errors.Is(err, ownership.ErrNotOwner) || other.v.Owner.Identity().ID != id {
		t.Errorf("a fork in an empty bucket: %v", err)
	}
	other.do(other.v.Owner.Take(t.Context(), true))
	if other.cloneOf() != id {
		t.Errorf("with lost segments: %+v", other.v.Owner.Identity())
	}

	before := w.store.Keys()
	one.mountAt("s3://b", "p")
	one.wantElsewhere("at s3://b/staging")
	if err := one.v.Owner.Take(t.Context(), false); !errors.Is(err, ownership.ErrNotOwner) || !slices.Equal(before, w.store.Keys()) {
		t.Errorf("a fork with the original's settings: %v", err)
	}
}
