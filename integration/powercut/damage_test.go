//go:build nightly

package powercut

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
)

// TestDamageKeepsObjects cuts the power while a program overwrites, empties and replaces evicted
// segments in the middle of a log. After each cut, `tierfs evict` must put the original bytes back.
func TestDamageKeepsObjects(t *testing.T) {
	originals := map[string][]byte{}
	w := record(t, tierfs, "through", idle, func(w *world) cutter {
		return func(ctx context.Context, disk *disk, b *broker, store string) error {
			p := &partition{broker: b, dir: "load-0", random: rand.New(rand.NewPCG(1, 1))}
			if err := p.remote(ctx); err != nil {
				return err
			}
			defer func() { _ = p.active.Close() }()

			empty := func(start uint64) error {
				return p.change(p.name(start, ".log"), true, func(o *opened) error { return o.truncate(0) })
			}
			return w.cutAtFlushes(ctx, disk, p.ledger, store, func() error {
				var errs []error
				for i, damage := range []func(start uint64) error{p.touch, empty, p.replace} {
					name := p.name(p.baseOffsets[i], ".log")
					originals[name] = p.ledger.of(name).latest()
					errs = append(errs, damage(p.baseOffsets[i]))
				}
				return errors.Join(errs...)
			})
		}
	})

	for i := range w.cuts {
		w.cuts[i].originals = originals
	}
	w.checkImages(t, 1)
}
