package mountstatus

import (
	"cmp"
	"regexp"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// completeTopics adds what the cache and the settings know about each topic.
func (r *Reporter) completeTopics(topics []status.Topic) {
	for i := range topics {
		t := &topics[i]
		t.CachedBytes = r.cached[t.Name]
		t.Rule = r.src.Rules.Text(t.Name)
		t.OldestLocal = Encodable(t.OldestLocal)
	}
}

// Encodable returns t, or the zero time (unknown) if JSON cannot encode it. Every time that derives
// from a record or a file must pass through it: a producer that sends microseconds for milliseconds
// makes a year of five digits, and one such time fails the whole response.
func Encodable(t time.Time) time.Time {
	if _, err := t.MarshalJSON(); err != nil {
		return time.Time{}
	}
	return t
}

// incarnationFrom and incarnationTo delimit the partition's incarnation in a key, counted from the
// end of the key. The incarnation is followed by the base offset, the upload id and a suffix.
const (
	incarnationFrom = len("/00000000000000000000-0000000000000000.log") + 32
	incarnationTo   = incarnationFrom - 32
)

// The key of a shared object has no incarnation. Its partition is followed by sharedTail bytes: the
// base offset, a hash, the upload id and a suffix.
const (
	sharedTail  = len("/00000000000000000000-/0000000000000000.log") + 32
	readableKey = 160 // the cache reports this many trailing bytes of a key
)

// unreadable matches the characters of a key that the cache reports as an underscore.
var unreadable = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// cachedBytes returns the number of cached bytes by topic. It cannot distinguish shared partitions
// whose names end in the same 85 characters.
func (r *Reporter) cachedBytes() map[string]int64 {
	own := r.src.Volume.Table.IncarnationTopics()
	shared := map[string]string{}
	cached := map[string]int64{}
	for prefix, topic := range r.src.Volume.Table.SharedTopics() {
		shared[unreadable.ReplaceAllString(prefix[max(0, len(prefix)+sharedTail-readableKey):], "_")] = topic
	}
	r.src.Cache.Usage(func(readable string, bytes int64) {
		if n := len(readable); n >= max(incarnationFrom, sharedTail) {
			cached[cmp.Or(own[readable[n-incarnationFrom:n-incarnationTo]], shared[readable[:n-sharedTail]])] += bytes
		}
	})
	return cached
}
