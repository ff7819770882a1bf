package mountstatus

import (
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/housekeep"
)

// addStored adds the objects that no current segment uses, and the cost of the volume's part of all objects.
func (r *Reporter) addStored(s *status.Status) {
	removed := r.src.Volume.Deleted.RemovedUsage()
	s.Stored.RemovedBytes = removed.Bytes
	if r.src.Backup != nil {
		s.Stored.TailBytes = r.src.Backup.Status().StoredBytes
	}
	twice := r.recentOverlap()
	s.Stored.RepeatedBytes = min(twice.current, s.Stored.Bytes)
	inUse := min(twice.removed, removed.Bytes)
	// The estimated savings include the overlap once housekeeping has counted the references.
	saved := r.saved(s.Stored.SharedBytes)
	s.Shared.SavedBytes = max(saved, s.Stored.RepeatedBytes)
	saved = max(saved+r.saved(removed.SharedBytes), s.Stored.RepeatedBytes+inUse)
	s.Cost = costOf(r.src.Settings().Prices, s, saved)
	s.Stored.RemovedBytes -= inUse
}

// costOf estimates the costs and savings of the store from the configured prices. It returns nil if
// no price is set. saved is the number of bytes that other volumes pay for.
func costOf(p config.Prices, s *status.Status, saved int64) *status.Cost {
	if p.StorageGiBMonth == 0 && p.DiskGiBMonth == 0 && p.Writes1000 == 0 && p.Reads1000 == 0 && p.ReceivedGiB == 0 {
		return nil
	}
	stored := s.Stored.Bytes + s.Stored.TailBytes + s.Stored.RemovedBytes
	today := s.Today
	gib := func(bytes int64) float64 { return float64(bytes) / float64(config.GiB) }
	return &status.Cost{
		Currency:     p.Currency,
		StorageMonth: gib(max(0, stored-saved)) * float64(p.StorageGiBMonth),
		DiskMonth:    gib(s.Bytes["remote"]) * float64(p.DiskGiBMonth),
		RequestsToday: float64(today.Put+today.List)/1000*float64(p.Writes1000) + float64(today.Get+today.Head)/1000*float64(p.Reads1000) +
			gib(today.Received)*float64(p.ReceivedGiB),
	}
}

// saved is [savedBytes] for this volume. Seeded segments count as adopted.
func (r *Reporter) saved(shared int64) int64 {
	moved := r.src.Metrics.Upload.Moved()
	moved.AdoptedBytes += r.src.Volume.Seeder.SeededBytes()
	return savedBytes(shared, r.src.Background.Housekeeper.Result(), moved)
}

// savedBytes estimates how many additional bytes the store would need if the volume shared nothing.
// It uses the ratio that the last housekeeping run found, unless this daemon has uploaded and
// adopted more bytes than that run saw.
func savedBytes(shared int64, kept housekeep.Result, moved metrics.Moved) int64 {
	all, own := kept.SharedBytes, kept.SharedPart
	if n := moved.UploadedBytes + moved.AdoptedBytes; n > all {
		all, own = n, moved.UploadedBytes
	}
	if all == 0 {
		return 0
	}
	return int64(float64(shared) * (1 - float64(own)/float64(all)))
}
