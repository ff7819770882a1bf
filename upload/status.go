package upload

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// Segment is one segment of a partition, with the reason why it may not be evicted.
type Segment struct {
	volume.Segment
	Usage volume.Usage
	Why   layout.Reason // "" if the segment is evictable or already evicted
}

// Status returns the part of the mount's status that says where the segments are, and which background work
// is pending. It scans every segment of the volume that is not remote. The scan is mostly in memory, but a
// file that has changed since the last scan costs one fstat. Remote segments are covered by running
// totals. Status never waits for the store.
func (b *Background) Status() status.Status {
	s := newSurvey(b, &pass{v: b.volume})
	// read first, because the scan may miss directories that are loaded meanwhile
	s.Unread = int64(b.volume.Scanner.Remaining())
	for _, p := range b.volume.Table.Partitions() {
		s.partition(p)
	}
	s.finish()

	b.addWork(&s.Status)
	b.addFindings(&s.Status)
	return s.Status
}

// addWork adds the state of the uploads and the deletions to the status of the segments.
func (b *Background) addWork(s *status.Status) {
	notOwner := b.volume.Owner.Err()
	s.Owner = notOwner == nil
	s.Disowned = errors.Is(notOwner, ownership.ErrNotOwner)
	if notOwner != nil {
		s.OwnerWhy = notOwner.Error()
	}

	running, queued := b.uploader.counts()
	s.UploadsRunning = int64(running)
	s.UploadsQueued = int64(queued)
	s.UploadStalled, s.UploadStalledWhy = b.stalled(s, time.Now())
	s.Paused = b.Paused()
	s.Tombstones = int64(len(b.volume.Deletions.Pending()))
}

// addFindings adds the last results of the loops that examine the volume and the store.
func (b *Background) addFindings(s *status.Status) {
	s.Damaged = b.damaged()
	s.SilentVolumes = b.silent.Volumes()
	if err := b.BrokerReadsError(); err != nil {
		s.StartupError = err.Error()
	}

	compared := b.volume.Disk.Housekeeping.Read()
	s.Missing = compared.Missing
	s.MissingFirst = compared.First
	s.Verified = compared.Verified

	measured := b.redundancy.Report()
	s.Shared.Ratio = measured.Ratio
	s.Shared.Diverged = measured.Diverged
	s.Shared.Group = b.volume.Member.GroupName()
	s.Shared.Others = b.volume.Member.Others()
}

// Segments lists a partition's segments with the reasons why they stay local.
func (b *Background) Segments(p *volume.Partition) []Segment {
	return b.explain(p, p.Segments(), &pass{v: b.volume})
}

// stalled reports whether uploads are stalled, and why. Uploads never count as stalled while none
// is due, because there may have been no request since the last failure, and the store may have
// recovered.
func (b *Background) stalled(s *status.Status, now time.Time) (bool, string) {
	if s.UploadLagBytes == 0 {
		return false, ""
	}
	b.mu.Lock()
	unknownSince := b.unknownSince
	ownerErr := b.ownerErr
	b.mu.Unlock()
	since, unreachable := b.opt.Unreachable()
	switch long, why := b.uploader.stall(now); {
	case s.Disowned:
		return true, s.OwnerWhy
	case ownerErr != nil && now.Sub(unknownSince) >= stalledAfter:
		return true, ownerErr.Error()
	case long >= stalledAfter:
		return true, why
	case unreachable: // package health recognizes this text
		return true, "the store has been unreachable since " + since.UTC().Format(time.RFC3339)
	}
	return false, ""
}

// survey accumulates the status of the segments.
type survey struct {
	status.Status
	b        *Background
	now      time.Time
	topics   map[string]*status.Topic
	unstored unstoredSegment
	pass     *pass
}

func newSurvey(b *Background, pass *pass) *survey {
	s := &survey{b: b, now: time.Now(), topics: map[string]*status.Topic{}, pass: pass}
	s.Segments = map[string]int64{}
	for _, state := range status.States() {
		s.Segments[state] = 0
	}
	s.Bytes = map[string]int64{"local": 0, "remote": 0}
	s.NotEvictableBytes = map[string]int64{}
	s.WaitingSince = map[string]time.Time{}
	return s
}

// finish completes the status after the last partition.
func (s *survey) finish() {
	for _, t := range s.topics {
		s.Topics = append(s.Topics, *t)
		s.LocalLogBytes += t.LocalLogBytes
	}
	slices.SortFunc(s.Topics, func(a, b status.Topic) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(s.Strays, func(a, b status.Stray) int { return cmp.Compare(a.Path, b.Path) })
	slices.Sort(s.Fenced)
	slices.Sort(s.Overflowing)
	s.unstored.addTo(&s.Status, s.b.volume.Table.Broker())

	kept, keptBytes := s.b.volume.Deleted.Encrypted()
	s.Encrypted.Segments += kept
	s.Encrypted.Bytes += keptBytes
}

func (s *survey) partition(p *volume.Partition) {
	name := p.Name().Topic
	t := s.topics[name]
	if t == nil {
		t = &status.Topic{Name: name, Segments: map[string]int64{}, Why: string(s.b.unevictedReason(p))}
		s.topics[name] = t
	}
	t.Partitions++
	if p.Reason() == layout.Fenced {
		s.Fenced = append(s.Fenced, p.Path())
	}
	if s.b.volume.Table.Overflows(p) {
		s.Overflowing = append(s.Overflowing, p.Path())
	}
	s.Quarantined += int64(len(p.Holes()))
	tiered := s.b.untieredReason(p) == ""
	tally, others := p.Survey()
	remoteBefore := t.RemoteBytes
	s.remote(t, tally)
	explained := s.b.explain(p, others, s.pass)
	includeOldest(t, explained)
	for i, seg := range explained {
		s.noteWaiting(explained, i)
		if seg.State == volume.Quarantined {
			s.Quarantined++
			continue
		}
		if seg.Anomaly() != "" {
			s.Unverified++
		}
		if seg.CountsAsUploaded() {
			s.object(t, seg.Record)
		}
		state := stateOf(seg.Segment)
		s.Segments[state]++
		t.Segments[state]++
		if seg.CountsAsUploaded() && !local(seg.Segment) {
			s.Bytes["remote"] += seg.Record.Size
			t.RemoteBytes += seg.Record.Size
		}
		s.Bytes["local"] += seg.Usage.Allocated
		t.LocalBytes += seg.Usage.Allocated
		includeSizes(t, seg, state)
		if seg.Why != "" {
			s.NotEvictableBytes[string(seg.Why)] += seg.Usage.Allocated
		}
		if tiered {
			s.unstored.include(p, seg)
		}
		if tiered && state == "sealed" {
			s.UploadLagBytes += seg.Usage.Size
			t.LagBytes += seg.Usage.Size
			s.UploadOldestSeconds = max(s.UploadOldestSeconds, s.now.Sub(seg.Usage.Modified).Seconds())
		}
	}
	if p.Reason() == layout.Stray {
		s.Strays = append(s.Strays, status.Stray{Path: p.Path(), RemoteBytes: t.RemoteBytes - remoteBefore})
	}
}

// object adds the object of a segment that is not in its partition's tally.
func (s *survey) object(t *status.Topic, rec marker.Marker) {
	stored := remote.StoredSize(rec)
	s.Stored.SegmentBytes += rec.Size
	s.Stored.Bytes += stored
	t.StoredBytes += stored
	if remote.IsEncrypted(rec) {
		s.Encrypted.Segments++
		s.Encrypted.Bytes += rec.Size
	}
	if rec.Shared() {
		s.Shared.Segments++
		s.Shared.Bytes += rec.Size
		s.Stored.SharedBytes += stored
	}
}

// remote adds the remote segments of a partition of a topic.
func (s *survey) remote(t *status.Topic, n volume.Tally) {
	if n.Segments == 0 {
		return
	}
	s.Unverified += n.Unverified
	s.Encrypted.Segments += n.Encrypted
	s.Encrypted.Bytes += n.EncryptedBytes
	s.Shared.Segments += n.Shared
	s.Shared.Bytes += n.SharedBytes
	s.Stored.SegmentBytes += n.Bytes
	s.Stored.Bytes += n.Stored
	s.Stored.SharedBytes += n.SharedStored
	t.StoredBytes += n.Stored
	s.Segments["remote"] += n.Segments
	t.Segments["remote"] += n.Segments
	s.Bytes["remote"] += n.Bytes
	t.RemoteBytes += n.Bytes
	s.Bytes["local"] += n.Local
	t.LocalBytes += n.Local
}

// stateOf returns a segment's state as one of [status.States].
func stateOf(s volume.Segment) string {
	switch {
	case s.Active && local(s):
		return "active"
	case s.State == volume.Local && !s.Empty:
		return "sealed"
	case s.State == volume.Uploaded, s.Empty:
		return "uploaded"
	}
	return "remote"
}

// untieredReason returns why a partition is not tiered at all, or "" if it is tiered.
func (b *Background) untieredReason(p *volume.Partition) layout.Reason {
	if why := p.Reason(); why != "" {
		return why
	}
	if !b.opt.Retention.For(p.Name().Topic).Tiered {
		return status.ReasonOff
	}
	return ""
}

// explain annotates segments of a partition with the reason why each may not be evicted now. segs
// may omit remote segments.
func (b *Background) explain(p *volume.Partition, segs []volume.Segment, pass *pass) []Segment {
	out := make([]Segment, len(segs))
	untiered := b.unevictedReason(p)
	prefix := true
	for i, s := range segs {
		out[i].Segment = s
		if use, err := s.File.Usage(); err == nil {
			out[i].Usage = use
		}
		switch {
		case s.State == volume.Quarantined:
			out[i].Why = status.ReasonQuarantine
		case !local(s), s.Empty:
			continue
		case b.volume.Damage.Has(s.File):
			out[i].Why = status.ReasonDamaged
		case untiered != "":
			out[i].Why = untiered
		case s.Active:
			out[i].Why = status.ReasonActive
		case s.State == volume.Local:
			out[i].Why = b.uploader.reasonLocal(p, s)
		case !prefix:
			out[i].Why = status.ReasonFloor
		default:
			out[i].Why = cmp.Or(pass.blockedByCheckpoint(p, s), b.riskReason(p), archived(s), b.unreachableReason())
		}
		prefix = prefix && s.CountsAsUploaded()
	}
	return out
}

// archived returns ReasonArchived for a segment whose object is in an archive class, else "".
func archived(s volume.Segment) layout.Reason {
	if s.File.Archived() {
		return status.ReasonArchived
	}
	return ""
}

// unreachableReason returns ReasonUnreachable while the store is unreachable, and "" otherwise.
// An eviction needs the store to confirm that it still has the object.
func (b *Background) unreachableReason() layout.Reason {
	if _, unreachable := b.opt.Unreachable(); unreachable || b.volume.StoreCheck.Err() != nil {
		return status.ReasonUnreachable
	}
	return ""
}

// reasons returns the reasons from explain by base offset.
func (b *Background) reasons(p *volume.Partition) map[uint64]layout.Reason {
	out := map[uint64]layout.Reason{}
	for _, s := range b.Segments(p) {
		out[s.Start] = s.Why
	}
	return out
}
