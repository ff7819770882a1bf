package keyring

import (
	"context"

	"github.com/tierfs/tierfs/objstore"
)

// ActiveName returns the name of a store's active key, or "" if new objects are not encrypted. A
// writer that skips unchanged objects compares it, because encrypted bytes differ in every PUT.
func ActiveName(ctx context.Context, store objstore.Store) (string, error) {
	key, err := Of(store).Active(ctx)
	if err != nil || key == nil {
		return "", err
	}
	return key.Name(), nil
}
