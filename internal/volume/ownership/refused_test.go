//go:build system

package ownership

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// sharingVolume finds its segments, which outlive the removal of the volume.
type sharingVolume struct{ emptyVolume }

func (sharingVolume) FindSegments(context.Context, bool) (Sample, error) {
	return Sample{Found: true}, nil
}

// A copy that was refused while its disk was full does not inherit the volume after `tierfs gc`.
func TestRefusalThatCannotBePersisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		store := sim.New(sim.Options{})
		original := newManager(t, store)
		must(t, original.Check(ctx))
		copied, err := Open(original.opt)
		must(t, err)
		copied.opt.Volume = sharingVolume{}
		must(t, original.FinalHeartbeat(ctx))

		state := copied.opt.StateDir // a directory in the file's place makes each write fail
		must(t, errors.Join(unix.Unlinkat(state, backing.EpochFile, 0), unix.Mkdirat(state, backing.EpochFile, 0o700)))
		if err := copied.Check(ctx); !errors.Is(err, ErrNotOwner) {
			t.Fatal(err)
		}
		must(t, store.Delete(ctx, store.Keys()...))
		must(t, unix.Unlinkat(state, backing.EpochFile, unix.AT_REMOVEDIR))
		for range 2 {
			if err := copied.Check(ctx); !errors.Is(err, ErrNotOwner) || !copied.snapshot().saved.Refused {
				t.Fatalf("got %v, and saved %+v", err, copied.snapshot().saved)
			}
			time.Sleep(MissingGrace)
		}
	})
}
