package daemon

import (
	"cmp"
	"os"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/archive/silent"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// Status implements admin.Daemon.
func (d *daemon) Status(topics bool) admin.Status {
	b := d.background.Status()
	return d.statusOf(&b, topics)
}

// statusOf combines the status of the background loops with that of the other components.
func (d *daemon) statusOf(b *upload.Status, topics bool) admin.Status {
	c := d.cache.Stats()
	id := d.volume.Identity()
	unreachable := d.conn.Reachable()
	s := admin.Status{
		PID:                 os.Getpid(),
		Binary:              executable(),
		Holder:              admin.Holder{Kind: string(d.keeper.Kind()), PID: d.keeper.PID()},
		Writes:              d.writes.mode,
		WritesWhy:           d.writes.why,
		Takeovers:           d.table.Takeovers(),
		Version:             d.options.Version,
		Source:              d.cfg.Mount.Source,
		Mountpoint:          d.cfg.Mount.Mountpoint,
		Volume:              id.ID,
		VolumeName:          id.Name,
		Owner:               b.Owner == nil,
		OwnerWhy:            message(b.Owner),
		Store:               admin.Store{Backend: d.cfg.Store.Backend, Location: d.conn.Location, Reachable: unreachable == nil, Error: message(unreachable)},
		Paused:              b.Paused,
		Unread:              int64(b.Unread),
		Segments:            b.Segments,
		Bytes:               b.Bytes,
		NotEvictableBytes:   make(map[string]int64),
		UploadStalled:       b.Stalled,
		UploadStalledWhy:    b.StalledWhy,
		UploadLagBytes:      b.LagBytes,
		UploadOldestSeconds: b.Oldest.Seconds(),
		UploadsQueued:       int64(b.Queued),
		UploadsRunning:      int64(b.Running),
		ColdReadsWaiting:    int64(c.Waiting),
		Tombstones:          b.Tombstones,
		Shared:              sharedStatus(b),
		Odd:                 b.Odd,
		Quarantined:         b.Quarantined,
		Cache: admin.Cache{
			Bytes: c.Bytes, Budget: c.Budget, Chunks: int64(c.Chunks), Hits: c.Hits, Misses: c.Misses, Degraded: c.Degraded,
			RefetchedBytes: c.Refetched, WantedBytes: c.Wanted,
		},
	}
	s.Encryption = d.encryptionStatus(b.Encrypted)
	s.Backup, s.Kafka = d.backupStatus(), d.kafkaStatus()
	s.Stored, s.Compression = admin.Stored{SegmentBytes: b.Stored.SegmentBytes, Bytes: b.Stored.Bytes}, d.compressionStatus()
	s.Hostname, s.BrokerID = d.hostAndBroker()
	s.Bytes["cache"] = c.Bytes
	addAmounts(&s, b)
	d.addDurability(&s, b)
	if rules := d.volume.Broker(); rules != nil {
		s.Layout = string(rules.Kind())
	}
	s.IdleRules, s.IdleRuleWarnings = d.idleRules()
	s.ReloadError, s.PendingSettings = d.unappliedSettings()
	s.BrokerStarts = startList(d.volume.BrokerStarts())
	if topics {
		s.Topics = d.topicList(b.Topics)
	}
	s.Today = d.history.Today(d.requests())
	s.Cost = costOf(d.settings().Prices, b.Topics, s.Shared.SavedBytes, s.Today)
	d.addHealth(&s, b)
	return s
}

// addAmounts adds the bytes that cannot be evicted, by reason. It also adds a zero for each segment
// state and location that has no entry.
func addAmounts(s *admin.Status, b *upload.Status) {
	for _, state := range metrics.States() {
		s.Segments[state] += 0
	}
	for _, place := range metrics.Places() {
		s.Bytes[place] += 0
	}
	for why, amount := range b.NotEvictable {
		s.NotEvictableBytes[string(why)] = amount.Bytes
	}
}

// addDurability adds the age of the oldest data that is not uploaded, the objects that are missing
// from the store, and the bytes that sharing saves.
func (d *daemon) addDurability(s *admin.Status, b *upload.Status) {
	oldest := b.Unstored
	s.UnstoredOldestSeconds = oldest.Age(time.Now()).Seconds()
	s.UnstoredOldest = oldest.Partition
	s.UnstoredOldestActive = oldest.Active
	if rules := d.volume.Broker(); rules != nil && oldest.Active {
		s.UnstoredOldestCure = cmp.Or(rules.SealSetting(), rules.SizeSetting())
	}
	kept := d.background.Housekept()
	s.Missing = kept.Missing
	s.MissingFirst = kept.First
	s.Verified = kept.Verified
	s.Shared.SavedBytes = savedBytes(b.Stored.SharedBytes, kept, d.metrics.Upload.Moved())
}

// startList converts the broker startups in progress for the status. It returns nil if there are
// none.
func startList(starts []tier.BrokerStart) (list []admin.BrokerStart) {
	for _, b := range starts {
		list = append(list, admin.BrokerStart{
			PID: int(b.PID), Since: b.Since, SegmentsOpened: b.Segments, EvictedBytesRead: b.Bytes,
		})
	}
	return list
}

// executable returns the path of the running binary, or the reason why it is unknown.
func executable() string {
	path, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err.Error()
	}
	return path
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// costOf estimates the costs and savings of the store from the configured prices. It returns nil if
// no price is set. saved is the number of bytes that other volumes pay for.
func costOf(p config.Prices, topics []upload.Topic, saved int64, today admin.Requests) *admin.Cost {
	if p.StorageGiBMonth == 0 && p.DiskGiBMonth == 0 && p.Writes1000 == 0 && p.Reads1000 == 0 && p.ReceivedGiB == 0 {
		return nil
	}
	var stored, remote int64
	for _, t := range topics {
		stored += t.Stored
		remote += t.Remote
	}
	gib := func(bytes int64) float64 { return float64(bytes) / float64(config.GiB) }
	return &admin.Cost{
		Currency:     p.Currency,
		StorageMonth: gib(max(0, stored-saved)) * float64(p.StorageGiBMonth),
		DiskMonth:    gib(remote) * float64(p.DiskGiBMonth),
		RequestsToday: float64(today.Put+today.List)/1000*float64(p.Writes1000) + float64(today.Get+today.Head)/1000*float64(p.Reads1000) +
			gib(today.Received)*float64(p.ReceivedGiB),
	}
}

// savedBytes estimates how many additional bytes the store would need if the volume shared nothing.
// It uses the ratio that the last housekeeping run found, unless this daemon has uploaded and
// adopted more bytes than that run saw.
func savedBytes(shared int64, kept upload.Housekept, moved metrics.Moved) int64 {
	all, own := kept.SharedBytes, kept.SharedPart
	if n := moved.UploadedBytes + moved.AdoptedBytes; n > all {
		all, own = n, moved.UploadedBytes
	}
	if all == 0 {
		return 0
	}
	return int64(float64(shared) * (1 - float64(own)/float64(all)))
}

// sharedStatus converts the sharing statistics for the status.
func sharedStatus(b *upload.Status) admin.Shared {
	s := admin.Shared{Group: b.Shared.Group, Segments: b.Shared.Segments, Bytes: b.Shared.Bytes, Others: b.Shared.Others, Ratio: b.Redundancy.Ratio}
	for _, d := range b.Redundancy.Diverged {
		s.Diverged = append(s.Diverged, admin.Diverged{Partition: d.Partition, Ratio: d.Ratio, Cause: string(d.Cause), Volume: d.Volume})
	}
	return s
}

// silentList converts the silent volumes for the status.
func silentList(volumes []silent.Volume) (list []admin.SilentVolume) {
	for _, v := range volumes {
		list = append(list, admin.SilentVolume{
			Name: v.Name, Node: v.Node, Since: v.Since, Unmounted: v.Unmounted, Clone: v.Clone, Earlier: v.Earlier,
			PinnedBytes: v.Pinned, Counted: v.Counted,
		})
	}
	return list
}
