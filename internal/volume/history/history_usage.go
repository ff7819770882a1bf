package history

import (
	"iter"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// HistoryUsage adds up uploads whose segments the broker has removed. Other replicas may keep
// the same shared objects.
type HistoryUsage struct {
	Segments    int64
	Bytes       int64 // the stored size of their objects
	SharedBytes int64 // the part of Bytes that is in shared objects
}

// HistoryUsage adds up the removed segments that the keeper retains for the history.
func (k *Keeper) HistoryUsage() HistoryUsage {
	return usageOf(k.kept(func(m *bucket.FinalManifest) bool { return m.History != nil }))
}

// RemovedUsage adds up [Keeper.Removed].
func (k *Keeper) RemovedUsage() HistoryUsage { return usageOf(k.Removed()) }

// Removed returns the uploads that stay in the store although the broker has removed their segments:
// those of the history, those of removed replicas, and those that are pending deletion. It may
// repeat an upload.
func (k *Keeper) Removed() iter.Seq[marker.Marker] {
	return func(yield func(marker.Marker) bool) {
		for rec := range k.kept(func(*bucket.FinalManifest) bool { return true }) {
			if !yield(rec) {
				return
			}
		}
		for _, rec := range k.opt.Queue.Stored() {
			if !yield(rec) {
				return
			}
		}
	}
}

// kept returns the removed uploads in some of the manifests.
func (k *Keeper) kept(selected func(*bucket.FinalManifest) bool) iter.Seq[marker.Marker] {
	var manifests []*bucket.FinalManifest
	k.mu.Lock()
	for _, e := range k.entries {
		if selected(e.manifest) {
			manifests = append(manifests, e.manifest)
		}
	}
	k.mu.Unlock()
	return func(yield func(marker.Marker) bool) {
		for _, m := range manifests {
			for _, rec := range m.Manifest.Records {
				inLog := m.History != nil && m.History.Cleaned && rec.Start >= m.History.CleanedEnd
				if !inLog && !yield(rec) {
					return
				}
			}
		}
	}
}

func usageOf(uploads iter.Seq[marker.Marker]) (u HistoryUsage) {
	counted := map[marker.UploadID]bool{}
	for rec := range uploads {
		if counted[rec.UploadID] {
			continue
		}
		counted[rec.UploadID] = true
		u.Segments++
		u.Bytes += remote.StoredSize(rec)
		if rec.Shared() {
			u.SharedBytes += remote.StoredSize(rec)
		}
	}
	return u
}
