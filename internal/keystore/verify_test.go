package keystore

import (
	"os"
	"slices"
	"testing"
)

// A rescue needs no identity that was lost before the daemon started.
func TestSecondRescue(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		a, b, c, disk := newIdentity(t), newIdentity(t), newIdentity(t), newDisk(t)
		s := using(t, a)
		r := f.mount(s, disk)
		key := f.active(r)
		must(t, os.Rename(using(t, b).IdentityFile, s.IdentityFile))
		_, err := r.Rescue(t.Context())
		must(t, err)
		must(t, r.Close())

		r = f.mount(s, disk)
		f.active(r)
		must(t, os.Rename(using(t, c).IdentityFile, s.IdentityFile))
		got, err := r.Rescue(t.Context())
		must(t, err)
		if got.Keys != 1 || !slices.Equal(got.Demoted, []string{recipient(a)}) || !slices.Equal(got.Lost, []string{recipient(b)}) {
			t.Errorf("the result is %+v", got)
		}
		if f.active(f.mount(using(t, c), newDisk(t))).Name() != key.Name() || !f.opens(using(t, a), key) {
			t.Error("the new identity cannot encrypt, or the first one cannot decrypt")
		}

		command := f.command(using(t, c))
		failsWith(t, command.Rotate(t.Context()), "tierfs keys remove "+recipient(b))
		must(t, errorOf(command.Remove(t.Context(), recipient(b))))
		must(t, command.Rotate(t.Context()))
	})
}
