package backup

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/objstore"
)

// ComparePeers fails unless the last round has learned the same as from the whole indexes.
func (b *Backup) ComparePeers(ctx context.Context) error {
	r := &round{Backup: b}
	for at, p := range b.state.peers.all {
		if len(p.replicas) == 0 { // such a peer is not read in every round
			continue
		}
		whole, err := r.readExcerpt(ctx, at, objstore.Info{}, excerpt{}, b.state.ownReplicas())
		if err != nil {
			return err
		}
		for key := range b.state.replicas {
			got, want := fmt.Sprint(p.volume, p.running, p.replicas[key]), fmt.Sprint(whole.volume, whole.running, whole.replicas[key])
			if got != want {
				return fmt.Errorf("%v: got %s, and the index has %s", key, got, want)
			}
		}
	}
	return nil
}

// PeerEntries returns how many replicas and fingerprints of peers are in memory.
func (b *Backup) PeerEntries() (n int) {
	for _, p := range b.state.peers.all {
		n += len(p.replicas) + len(p.common)
	}
	return n
}
