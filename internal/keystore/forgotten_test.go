package keystore

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

func TestForgottenVolumeStopsAfterADay(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		f.putVolume(codec.StaticKeys(nil), "own", "ours")
		disk := newDisk(t)
		start := func() *Ring {
			r := f.command(Settings{})
			r.Maintain(Volume{Root: disk, Identity: func() (_, _, _ string) { return "own", "own", "ours" }})
			return r
		}
		uploadsAfter := func(r *Ring, d time.Duration) error {
			time.Sleep(d)
			must(t, r.Refresh(t.Context()))
			_, err := r.Active(t.Context())
			return err
		}
		r, keys := start(), f.mount(using(t, newIdentity(t)), newDisk(t))

		// The old keys of another cluster do not shorten the day.
		f.putVolume(keys, "stranger", "theirs")
		must(t, uploadsAfter(r, 72*time.Hour))
		f.putVolume(keys, "other", "ours")
		must(t, uploadsAfter(r, 0))

		// Neither does a restart, and it does not begin the day again.
		r = start()
		must(t, uploadsAfter(r, 0))
		must(t, uploadsAfter(r, 23*time.Hour))

		failsWith(t, uploadsAfter(r, 2*time.Hour), "volume other of this cluster encrypts")
		failsWith(t, r.Status().Problem, "encryption.identity_file")
		failsWith(t, uploadsAfter(start(), 0), "volume other of this cluster encrypts")

		r.Configure(Settings{DecryptOnly: true})
		must(t, uploadsAfter(r, 0))
	})
}
