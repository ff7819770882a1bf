package ownership

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
)

// The fingerprint tells a moved or renumbered disk from a file-level or block-level copy.
func TestRelationTo(t *testing.T) {
	ext4 := fingerprint{
		instance: instance{"m1", "aaaaaaaabbbbbbbb", "1:0c"}, Fingerprint: bucket.Fingerprint{Disk: "u1", Device: "8:1", Boot: "b1", Hardware: "h1"},
		mounted: func(device string) bool { return device == "8:9" },
	}
	xfs := ext4
	xfs.fsid, xfs.fsidIsDevice = "0000080100000000", true
	twin := xfs
	twin.duplicateUUIDs = true
	// claimed returns the owner object of a claim with this fingerprint, modified by change.
	claimed := func(h fingerprint, change func(*instance, *bucket.Fingerprint)) bucket.Owner {
		i, p := h.instance, h.Fingerprint
		change(&i, &p)
		return bucket.Owner{Instance: i.String(), WritesHeartbeats: true, Fingerprint: p}
	}
	older := func(h fingerprint, change func(*instance, *bucket.Fingerprint)) bucket.Owner {
		rec := claimed(h, change)
		return bucket.Owner{Instance: rec.Instance}
	}
	for _, c := range []struct {
		name string
		host fingerprint
		have bucket.Owner
		want relation
	}{
		{"the same", ext4, claimed(ext4, func(*instance, *bucket.Fingerprint) {}), original},
		{"after a boot", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Boot, p.Device = "b0", "8:9" }), original},
		{"reattached", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Device = "8:2" }), original},
		{"a clone next to the original", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Device = "8:9" }), elsewhere},
		{"another machine", ext4, claimed(ext4, func(i *instance, _ *bucket.Fingerprint) { i.machine = "m0" }), elsewhere},
		{"another machine of the same image", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Boot, p.Hardware = "b0", "h0" }), elsewhere},
		{"a machine without hardware id", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Boot, p.Hardware = "b0", "" }), original},
		{"copied files", ext4, claimed(ext4, func(i *instance, _ *bucket.Fingerprint) { i.handle = "1:0d" }), copied},
		{"another disk", ext4, claimed(ext4, func(_ *instance, p *bucket.Fingerprint) { p.Disk = "u0" }), copied},
		{"an XFS that was renumbered", xfs, claimed(xfs, func(i *instance, p *bucket.Fingerprint) { i.fsid, p.Device = "0000081100000000", "8:17" }), original},
		{"an XFS next to its twin", twin, claimed(xfs, func(i *instance, p *bucket.Fingerprint) { i.fsid, p.Device = "0000081100000000", "8:17" }), elsewhere},

		{"an older claim", ext4, older(ext4, func(*instance, *bucket.Fingerprint) {}), original},
		{"an older claim, another machine", ext4, older(ext4, func(i *instance, _ *bucket.Fingerprint) { i.machine = "" }), elsewhere},
		{"an older claim, another disk", ext4, older(ext4, func(i *instance, _ *bucket.Fingerprint) { i.fsid = "aaaaaaaa00000000" }), copied},
		{"an older claim of an XFS that was renumbered", xfs, older(xfs, func(i *instance, _ *bucket.Fingerprint) { i.fsid = "0000081100000000" }), original},
		{"an older claim of an XFS next to its twin", twin, older(xfs, func(i *instance, _ *bucket.Fingerprint) { i.fsid = "0000081100000000" }), elsewhere},
		{"an older claim of an ext4, copied to XFS", xfs, older(ext4, func(*instance, *bucket.Fingerprint) {}), copied},
		{"no instance", ext4, bucket.Owner{Instance: "x"}, copied},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.host.relationTo(c.have); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
