package upload

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/archive/silent"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/redundancy"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics"
)

// Status describes where the segments are and which background work is pending. The keys of
// Segments are [metrics.States], and the keys of Bytes are [metrics.Places] except for the cache.
type Status struct {
	Paused     bool
	Owner      error // nil if this mount owns the volume
	Stalled    bool
	StalledWhy string

	Running, Queued int           // running uploads, and segments to upload including the running ones
	LagBytes        int64         // of sealed segments that are to be uploaded
	Oldest          time.Duration // time since the last write to the oldest such segment

	Segments     map[string]int64
	Bytes        map[string]int64
	NotEvictable map[layout.Reason]Amount // local segments that cannot be evicted now, in allocated bytes
	// WaitingSince gives, for each reason in NotEvictable, when its oldest sealed segment was
	// sealed.
	WaitingSince map[layout.Reason]time.Time
	Odd          int64 // segments that failed verification and were uploaded as they are
	Quarantined  int64 // segments whose bytes cannot be found: invalid markers and holes
	Tombstones   int64
	Unread       int // directories not yet scanned after startup, and therefore not counted above
	Unstored     Unstored
	Shared       Shared
	Stored       Stored
	Encrypted    Amount // segments whose objects are encrypted, also those of kept deleted topics
	Damaged      []DamagedSegment
	Fenced       []string // sorted directories of partitions that the broker has fenced
	Overflowing  []string // sorted directories of compacted partitions that are evicted as a last resort
	// Strays maps the path of each stray partition directory to its remote bytes.
	Strays     map[string]int64
	Redundancy redundancy.Report // as of the last measurement
	Silent     []silent.Volume   // other volumes of the store that no mount serves, as of the last scan

	Topics []Topic // sorted by name
}

// Shared describes the objects that a volume shares with other volumes.
type Shared struct {
	Group  string   // the volume's sharing group; "" if none
	Others []string // the group's other volumes that were seen in the last few hours
	Amount
}

// Stored compares the uploaded and remote segments with their objects, without sidecar objects.
type Stored struct {
	SegmentBytes int64 // as the broker sees them
	Bytes        int64 // of their objects
	SharedBytes  int64 // the part of Bytes that other volumes may use, too
}

// Topic is the status of one topic.
type Topic struct {
	Name       string
	Partitions int64
	Segments   map[string]int64
	Local      int64         // allocated bytes
	Uploaded   int64         // the part of Local that is also in the store
	Remote     int64         // bytes
	Stored     int64         // bytes of the objects of its uploaded and remote segments
	LagBytes   int64         // of sealed segments that are to be uploaded
	Oldest     time.Time     // time of the oldest local record; zero if unknown
	Why        layout.Reason // why it is not evicted

	// LocalLog and UploadedLog are Local and Uploaded without preallocated blocks and markers.
	LocalLog, UploadedLog int64
}

// Segment is one segment of a partition, with the reason why it may not be evicted.
type Segment struct {
	segments.Segment
	Usage segments.Usage
	Why   layout.Reason // "" if the segment is evictable or already evicted
}

// Status scans every segment of the volume that is not remote. The scan is mostly in memory, but a
// file that has changed since the last scan costs one fstat. Remote segments are covered by running
// totals. Status never waits for the store.
func (b *Background) Status() Status {
	s := newSurvey(b, &pass{v: b.volume})
	// read first, because the scan may miss directories that are loaded meanwhile
	s.Unread = b.volume.Scanner.Remaining()
	for _, p := range b.volume.Table.Partitions() {
		s.partition(p)
	}
	for _, t := range s.topics {
		s.Topics = append(s.Topics, *t)
	}
	slices.SortFunc(s.Topics, func(a, c Topic) int { return cmp.Compare(a.Name, c.Name) })
	s.Damaged = b.damaged()
	slices.Sort(s.Fenced)
	slices.Sort(s.Overflowing)
	kept, keptBytes := b.volume.Deleted.Encrypted()
	s.Encrypted.Segments += kept
	s.Encrypted.Bytes += keptBytes
	s.Paused, s.Owner = b.Paused(), b.volume.Owner.Err()
	s.Running, s.Queued = b.uploader.counts()
	s.Tombstones = int64(len(b.volume.Deletions.Pending()))
	s.Shared.Group, s.Shared.Others = b.volume.Member.GroupName(), b.volume.Member.Others()
	s.Redundancy, s.Silent = b.redundancy.Report(), b.silent.Volumes()
	s.Stalled, s.StalledWhy = b.stalled(&s.Status, s.now)
	return s.Status
}

// Snapshot returns the status for the metrics. The caller adds the cache's bytes.
func (b *Background) Snapshot() metrics.Snapshot {
	s := b.Status()
	return s.Snapshot()
}

// Snapshot converts the status for the metrics. It omits the values that this package does not
// know.
func (s *Status) Snapshot() metrics.Snapshot {
	out := metrics.Snapshot{
		Segments: s.Segments, Bytes: s.Bytes, NotEvictable: map[string]int64{},
		LagBytes: s.LagBytes, Oldest: s.Oldest, Unstored: s.Unstored.Age(time.Now()), Stalled: s.Stalled,
		Tombstones: s.Tombstones, Quarantined: s.Quarantined, Owner: s.Owner == nil, Paused: s.Paused,
		SharingRatio: s.Redundancy.Ratio, StoredBytes: s.Stored.Bytes, StoredSegmentBytes: s.Stored.SegmentBytes,
	}
	for why, a := range s.NotEvictable {
		out.NotEvictable[string(why)] = a.Bytes
	}
	for _, t := range s.Topics {
		out.Topics = append(out.Topics, metrics.TopicBytes{Topic: t.Name, Local: t.Local, Remote: t.Remote, Lag: t.LagBytes})
	}
	return out
}

// Segments lists a partition's segments with the reasons why they stay local.
func (b *Background) Segments(p *segments.Partition) []Segment {
	return b.explain(p, p.Segments(), &pass{v: b.volume})
}

// stalled reports whether uploads are stalled, and why. Uploads never count as stalled while none
// is due, because there may have been no request since the last failure, and the store may have
// recovered.
func (b *Background) stalled(s *Status, now time.Time) (bool, string) {
	if s.LagBytes == 0 {
		return false, ""
	}
	b.mu.Lock()
	unknownSince := b.unknownSince
	ownerErr := b.ownerErr
	b.mu.Unlock()
	since, unreachable := b.opt.Away()
	switch long, why := b.uploader.stall(now); {
	case errors.Is(s.Owner, ownership.ErrNotOwner):
		return true, s.Owner.Error()
	case ownerErr != nil && now.Sub(unknownSince) >= stalledAfter:
		return true, ownerErr.Error()
	case long >= stalledAfter:
		return true, why
	case unreachable: // package health recognizes this text
		return true, "the store has been unreachable since " + since.UTC().Format(time.RFC3339)
	}
	return false, ""
}

// survey accumulates a Status.
type survey struct {
	Status
	b      *Background
	now    time.Time
	topics map[string]*Topic
	pass   *pass
}

func newSurvey(b *Background, pass *pass) *survey {
	s := &survey{b: b, now: time.Now(), topics: map[string]*Topic{}, pass: pass}
	s.Segments = map[string]int64{}
	s.Bytes = map[string]int64{}
	s.NotEvictable = map[layout.Reason]Amount{}
	s.WaitingSince = map[layout.Reason]time.Time{}
	s.Strays = map[string]int64{}
	return s
}

func (s *survey) partition(p *segments.Partition) {
	name := p.Name().Topic
	t := s.topics[name]
	if t == nil {
		t = &Topic{Name: name, Segments: map[string]int64{}, Why: s.b.unevictedReason(p)}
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
	remoteBefore := t.Remote
	s.remote(t, tally)
	explained := s.b.explain(p, others, s.pass)
	t.includeOldest(explained)
	for i, seg := range explained {
		s.noteWaiting(explained, i)
		if seg.State == segments.Quarantined {
			s.Quarantined++
			continue
		}
		if seg.Anomaly() != "" {
			s.Odd++
		}
		if seg.CountsAsUploaded() {
			s.object(t, seg.Record)
		}
		state := stateOf(seg.Segment)
		s.Segments[state]++
		t.Segments[state]++
		if seg.CountsAsUploaded() && !local(seg.Segment) {
			s.Bytes["remote"] += seg.Record.Size
			t.Remote += seg.Record.Size
		}
		s.Bytes["local"] += seg.Usage.Allocated
		t.Local += seg.Usage.Allocated
		t.include(seg, state)
		if seg.Why != "" {
			a := s.NotEvictable[seg.Why]
			a.add(seg.Usage.Allocated)
			s.NotEvictable[seg.Why] = a
		}
		if tiered {
			s.Unstored.include(p, seg)
		}
		if tiered && state == "sealed" {
			s.LagBytes += seg.Usage.Size
			t.LagBytes += seg.Usage.Size
			s.Oldest = max(s.Oldest, s.now.Sub(seg.Usage.Modified))
		}
	}
	if p.Reason() == layout.Stray {
		s.Strays[p.Path()] = t.Remote - remoteBefore
	}
}

// object adds the object of a segment that is not in its partition's tally.
func (s *survey) object(t *Topic, rec marker.Marker) {
	stored := remote.StoredSize(rec)
	s.Stored.SegmentBytes += rec.Size
	s.Stored.Bytes += stored
	t.Stored += stored
	if remote.IsEncrypted(rec) {
		s.Encrypted.add(rec.Size)
	}
	if rec.Shared() {
		s.Shared.add(rec.Size)
		s.Stored.SharedBytes += stored
	}
}

// remote adds the remote segments of a partition of a topic.
func (s *survey) remote(t *Topic, n segments.Tally) {
	if n.Segments == 0 {
		return
	}
	s.Odd += n.Odd
	s.Encrypted.Segments += n.Encrypted
	s.Encrypted.Bytes += n.EncryptedBytes
	s.Shared.Segments += n.Shared
	s.Shared.Bytes += n.SharedBytes
	s.Stored.SegmentBytes += n.Bytes
	s.Stored.Bytes += n.Stored
	s.Stored.SharedBytes += n.SharedStored
	t.Stored += n.Stored
	s.Segments["remote"] += n.Segments
	t.Segments["remote"] += n.Segments
	s.Bytes["remote"] += n.Bytes
	t.Remote += n.Bytes
	s.Bytes["local"] += n.Local
	t.Local += n.Local
}

// stateOf returns a segment's state as one of [metrics.States].
func stateOf(s segments.Segment) string {
	switch {
	case s.Active && local(s):
		return "active"
	case s.State == segments.Local && !s.Empty:
		return "sealed"
	case s.State == segments.Uploaded, s.Empty:
		return "uploaded"
	}
	return "remote"
}

// untieredReason returns why a partition is not tiered at all, or "" if it is tiered.
func (b *Background) untieredReason(p *segments.Partition) layout.Reason {
	if why := p.Reason(); why != "" {
		return why
	}
	if !b.opt.Retention.For(p.Name().Topic).Tiered {
		return ReasonOff
	}
	return ""
}

// explain annotates segments of a partition with the reason why each may not be evicted now. segs
// may omit remote segments.
func (b *Background) explain(p *segments.Partition, segs []segments.Segment, pass *pass) []Segment {
	out := make([]Segment, len(segs))
	untiered := b.unevictedReason(p)
	prefix := true
	for i, s := range segs {
		out[i].Segment = s
		if use, err := s.File.Usage(); err == nil {
			out[i].Usage = use
		}
		switch {
		case s.State == segments.Quarantined:
			out[i].Why = segments.ReasonQuarantine
		case !local(s), s.Empty:
			continue
		case b.volume.Damage.Has(s.File):
			out[i].Why = segments.ReasonDamaged
		case untiered != "":
			out[i].Why = untiered
		case s.Active:
			out[i].Why = segments.ReasonActive
		case s.State == segments.Local:
			out[i].Why = b.uploader.reasonLocal(p, s)
		case !prefix:
			out[i].Why = segments.ReasonFloor
		default:
			out[i].Why = cmp.Or(pass.blockedByCheckpoint(p, s), b.riskReason(p), archived(s), b.unreachableReason())
		}
		prefix = prefix && s.CountsAsUploaded()
	}
	return out
}

// archived returns ReasonArchived for a segment whose object is in an archive class, else "".
func archived(s segments.Segment) layout.Reason {
	if s.File.Archived() {
		return segments.ReasonArchived
	}
	return ""
}

// unreachableReason returns ReasonUnreachable while the store is unreachable, and "" otherwise.
// An eviction needs the store to confirm that it still has the object.
func (b *Background) unreachableReason() layout.Reason {
	if _, unreachable := b.opt.Away(); unreachable || b.volume.StoreCheck.Err() != nil {
		return segments.ReasonUnreachable
	}
	return ""
}

// reasons returns the reasons from explain by base offset.
func (b *Background) reasons(p *segments.Partition) map[uint64]layout.Reason {
	out := map[uint64]layout.Reason{}
	for _, s := range b.Segments(p) {
		out[s.Start] = s.Why
	}
	return out
}
