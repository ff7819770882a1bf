package ownership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

// Remedies in the messages about an ownership conflict.
const (
	howToTake  = "if the original is permanently gone, mount with --take-ownership, or run `tierfs take-ownership` on this mount"
	howToMerge = "stop the broker, unmount, and run `tierfs restore --older --from STORE DIR`, " +
		"which replaces the partitions for which the store has more data"
)

// conflict returns why this backing directory is not the successor of the last claim of its volume,
// or "" if it is. The caller holds m.checking.
func (m *Manager) conflict(ctx context.Context, owner bucket.Owner) (reason string, err error) {
	s := m.snapshot()
	rel := s.host.relationTo(owner)
	known := owner.Epoch <= s.Epoch && slices.Contains(s.saved.Ours, owner.Nonce)
	switch {
	case m.claimed && !known:
		return fmt.Sprintf("since this mount claimed it, %s was taken over by instance %s", m.OwnerKey(), owner.Instance), nil
	case rel == copied:
		return "the directory is a copy, or was moved to another machine or disk; " + howToTake + "; if it was restored from a backup, " + howToMerge, nil
	case !known:
		return rolledBack(fmt.Sprintf("epoch %d, the store has seen %d", s.saved.Epoch, owner.Epoch)), nil
	case owner.WritesHeartbeats:
		return m.heartbeatConflict(ctx, owner, rel)
	case rel == original:
		return "", nil
	}
	return "the directory is a copy, or was moved to another machine or disk, and the tierfs version that ran there wrote no heartbeats; " + howToTake, nil
}

// heartbeatConflict is conflict for a backing directory that knows the last claim. It decides by
// the heartbeat of the mount that made the claim.
func (m *Manager) heartbeatConflict(ctx context.Context, owner bucket.Owner, rel relation) (reason string, err error) {
	switch ahead, err := m.heartbeats.isAhead(ctx, owner); {
	case err != nil:
		return "", err
	case ahead:
		return rolledBack(fmt.Sprintf("the mount of epoch %d kept running after this state was saved", owner.Epoch)), nil
	case rel == original:
		return "", nil
	}
	age, none, err := m.heartbeats.age(ctx, owner.Epoch)
	if err != nil {
		return "", err
	}
	if none || age > bucket.HeartbeatTimeout {
		m.opt.Log.Info("the volume has moved here: the previous owner has no recent heartbeat", "from", owner.Instance, "epoch", owner.Epoch)
		return "", nil
	}
	return fmt.Sprintf("the directory is a copy, or has just moved: the original wrote a heartbeat %s ago, "+
		"on another machine or disk; this mount becomes the owner automatically after %s without a heartbeat; %s", age.Round(time.Second), bucket.HeartbeatTimeout, howToTake), nil
}

// rolledBack returns the reason why a rolled-back directory is not the owner.
func rolledBack(evidence string) string {
	return fmt.Sprintf("the directory was rolled back to an older state: %s; to recover the data uploaded since then, %s; to continue without that data: %s", evidence, howToMerge, howToTake)
}
