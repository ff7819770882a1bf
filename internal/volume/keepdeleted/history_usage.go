package keepdeleted

import (
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

// HistoryUsage is what the store has only because of a volume's history. Other replicas may keep
// the same shared objects.
type HistoryUsage struct {
	Segments    int64
	Bytes       int64 // the stored size of their objects
	SharedBytes int64 // the part of Bytes that is in shared objects
}

// HistoryUsage adds up the removed segments that the keeper retains.
func (k *Keeper) HistoryUsage() (u HistoryUsage) {
	var manifests []*storefmt.FinalManifest
	k.mu.Lock()
	for _, e := range k.entries {
		if e.manifest.History != nil {
			manifests = append(manifests, e.manifest)
		}
	}
	k.mu.Unlock()
	counted := map[deletion.UploadKey]bool{}
	for _, m := range manifests {
		for _, rec := range m.Manifest.Records {
			if counted[deletion.KeyOf(rec)] || m.History.Cleaned && rec.Start >= m.History.CleanedEnd {
				continue
			}
			counted[deletion.KeyOf(rec)] = true
			u.Segments++
			u.Bytes += remote.StoredSize(rec)
			if rec.Shared() {
				u.SharedBytes += remote.StoredSize(rec)
			}
		}
	}
	return u
}
