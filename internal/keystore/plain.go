package keystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// A replaced machine easily lacks the identity. A volume that has never uploaded therefore uploads nothing in the
// clear if another volume of its cluster encrypts. Other volumes continue for rolloutPeriod, so that an operator can
// turn encryption on broker by broker.

const rolloutPeriod = 24 * time.Hour

// plainVerdict is the result of [Ring.checkPlainUploads].
type plainVerdict struct {
	isKnown bool
	// isFinal is set unless the store has keys and the volume has no cluster id yet.
	isFinal     bool
	encryptedBy string // a volume that forbids plain uploads, or ""
}

func (v plainVerdict) refusal() error {
	return fmt.Errorf("%w: volume %s of this cluster encrypts, but the settings name no identity; set encryption.identity_file "+
		"or encryption.identity_command, or encryption.decrypt_only to upload in the clear", codec.ErrKey, v.encryptedBy)
}

// plainCheck returns a function that reports whether the verdict applies. The caller of that function has the lock.
func (r *Ring) plainCheck() func() bool {
	r.mu.Lock()
	v := r.volume
	isExempt := v == nil || r.settings.DecryptOnly || r.mustEncrypt() || r.state.plain.isFinal
	r.mu.Unlock()

	var lacksCluster bool
	if !isExempt {
		_, _, cluster := v.Identity()
		lacksCluster = cluster == ""
	}
	return func() bool {
		return v == nil || r.settings.DecryptOnly || r.state.plain.isFinal || (r.state.plain.isKnown && lacksCluster)
	}
}

// checkPlainUploads decides whether a volume without an identity may upload. v is nil for a ring that only reads.
func (r *Ring) checkPlainUploads(ctx context.Context, settings Settings, epoch int, v *Volume) error {
	if settings.DecryptOnly || r.MustEncrypt() {
		return nil
	}
	_, names, err := r.bucket.list(ctx)
	isDenied := errors.Is(err, objstore.ErrAuth) // the credentials may be limited to the volume
	if err != nil && !isDenied {
		return err
	}

	verdict := plainVerdict{isKnown: true, isFinal: true}
	if v != nil && (isDenied || len(names) > 0) {
		verdict, err = r.judgePlainUploads(ctx, v)
		if err != nil {
			return err
		}
	}
	r.update(epoch, func(s *state) {
		if v != nil {
			s.plain = verdict
		}
		s.warning = ""
		if len(names) > 0 && verdict.encryptedBy == "" {
			s.warning = "the store has encryption keys, but this volume has no identity and uploads in the clear; " +
				"it stops a day after its cluster has begun to encrypt; set encryption.identity_file, or set encryption.decrypt_only if that is intended"
		}
	})
	return nil
}

// judgePlainUploads decides about a volume whose store has keys, or may have.
func (r *Ring) judgePlainUploads(ctx context.Context, v *Volume) (plainVerdict, error) {
	name, id, cluster := v.Identity()
	verdict := plainVerdict{isKnown: true, isFinal: cluster != ""}
	if cluster == "" {
		return verdict, nil
	}

	// A manifest from before the directory was formatted has no cluster id, and so does not count as an upload.
	own, err := bucket.ReadManifest[bucket.VolumeManifest](ctx, bucket.Plain(r.bucket.store), objstore.Info{Key: bucket.VolumeManifestKey(r.prefix, name)})
	if objstore.IsOutage(err) || errors.Is(err, objstore.ErrAuth) { // credentials that do not work yet prove nothing
		return verdict, err
	}
	hasUploaded := err == nil && own.Volume == id && kafka.ParseMeta(own.Files[bucket.MetaFile])["cluster.id"] == cluster

	other, err := r.findEncrypting(ctx, name, cluster)
	if err != nil {
		return verdict, err
	}
	if other == "" {
		backing.EndRollout(v.Root)
		return verdict, nil
	}

	if !hasUploaded || time.Since(backing.RolloutBegan(v.Root)) > rolloutPeriod {
		verdict.encryptedBy = other
	}
	return verdict, nil
}

// findEncrypting returns a volume of the cluster that encrypts, or "". own is the name of the ring's volume.
func (r *Ring) findEncrypting(ctx context.Context, own, cluster string) (string, error) {
	volumes, err := bucket.PagerBelow(r.bucket.store, r.prefix).Directories(ctx)
	if errors.Is(err, objstore.ErrAuth) {
		volumes = []string{own} // its earlier disk may have encrypted
	} else if err != nil {
		return "", err
	}

	for _, other := range volumes {
		encrypts, err := r.encryptsFor(ctx, other, cluster)
		if err != nil && !errors.Is(err, objstore.ErrAuth) {
			return "", err
		}
		if encrypts {
			return other, nil
		}
	}
	return "", nil
}

// encryptsFor reports whether a volume has an encrypted manifest, and is not known to be of another cluster.
func (r *Ring) encryptsFor(ctx context.Context, volume, cluster string) (bool, error) {
	magic, err := objstore.ReadRange(ctx, r.bucket.store, bucket.VolumeManifestKey(r.prefix, volume), 0, int64(len(ageMagic)))
	if objstore.IsObjectFault(err) || errors.Is(err, objstore.ErrRange) {
		return false, nil
	}
	if err != nil || string(magic) != ageMagic {
		return false, err
	}

	_, content, err := objstore.ReadSmall(ctx, r.bucket.store, bucket.OwnerKey(r.prefix, volume), bucket.MaxOwnerSize)
	if err != nil && !objstore.IsObjectFault(err) {
		return false, err
	}
	owner, _ := bucket.ParseOwner(content) // a damaged one names no cluster
	return cmp.Or(kafka.ParseDescription(owner.Broker)["cluster.id"], cluster) == cluster, nil
}
