package backup

import "time"

// A store limits the rate of each request, so the size of the packs decides how long a round takes.
// A pack is as large as one connection can send in a quarter of an interval, and a round as large as
// all of them can send in three quarters. Both rates are those of an earlier round.
//
// For example, with an interval of 60 s and 40 MiB/s per request, a pack has 600 MiB. Up to 10 MiB/s
// of new records then need one pack per round, and 160 MiB/s need 16 packs, which take 15 s together.
const (
	// minRequestRate is the lowest rate of one request that the sizes assume, in bytes per second. It
	// applies until a rate is known, and keeps a saturated link from causing ever smaller packs.
	minRequestRate = 2 << 20
	// minPack is the lowest size in bytes at which a pack is full, however short the interval is.
	minPack = 1 << 20
)

// rates are the upload rates of a round in bytes per second. They are 0 if they are unknown.
type rates struct{ request, total float64 }

// packTime is how long the upload of a full pack should take.
func (b *Backup) packTime() time.Duration { return b.opt.Interval / 4 }

// packSize returns the size in bytes at which a pack of new records is full.
func (b *Backup) packSize() int64 {
	size := int64(max(b.rates.request, minRequestRate) * b.packTime().Seconds())
	return min(max(size, minPack), b.opt.MaxPack)
}

// roundSize returns the bytes of new records after which a round stores its index.
func (b *Backup) roundSize() int64 {
	return max(int64(b.rates.total*3*b.packTime().Seconds()), b.opt.MinRound)
}

// measure updates the rates from the packs of a round, which were read and stored in elapsed.
func (b *Backup) measure(packs []*packUpload, elapsed time.Duration) {
	var bytes float64
	var sending time.Duration
	for _, u := range packs {
		bytes += float64(u.stored.Size)
		sending += u.took
	}
	// The time of such a pack may be mostly latency, and the sizes were sufficient.
	light := len(packs) == 1 && sending <= b.packTime()
	if light || bytes < minPack || sending <= 0 {
		return
	}
	b.rates = rates{request: bytes / sending.Seconds(), total: bytes / elapsed.Seconds()}
}
