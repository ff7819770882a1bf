package cat

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A seek into a long log lists only its end, until a segment cannot be read.
func TestSeekIntoLongLog(t *testing.T) {
	for _, private := range []bool{false, true} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, time.Hour)
		r.Private = private
		l := r.Log("t-0").Upload(0, 5, 10)
		large, _, _ := segmenttest.Kafka(10, 10, 1, firstBlockSize/4)
		upload(l, 10, large)
		for offset := uint64(20); offset < 400; offset++ {
			upload(l, offset, l.Batches(offset, offset+1))
		}
		// The manifest does not name the offsets 398, 400 and 401.
		lost := l.Key(l.Markers[3+350-20], ".log")
		l.Markers = append(l.Markers[:3+398-20], l.Markers[3+399-20:]...)
		r.PutManifests()
		l.Upload(400, 401, 402)

		var out bytes.Buffer
		store, o := &countingStore{Store: b}, options(b, Options{Since: segmenttest.Time(18), Count: 1})
		o.Store = bucket.Plain(store)
		if _, err := writeTopic(t.Context(), &out, o); err != nil || !strings.Contains(out.String(), `"offset":18,`) {
			t.Errorf("got %.80s, %v", &out, err)
		}
		if listed, fetched := store.listed.Load(), store.fetched.Load(); (!private && listed > 20) || fetched >= int64(len(large)) {
			t.Errorf("private=%v: listed %d objects and fetched %d bytes", private, listed, fetched)
		}
		expect(t, b, Options{Offset: new(uint64(18))}, 18, 402, "")
		if err := b.Delete(t.Context(), lost); err != nil {
			t.Fatal(err)
		}
		expect(t, b, Options{Since: segmenttest.Time(18)}, 18, 350, "--offset 351` continues")
		if err := b.Delete(t.Context(), l.Key(l.Markers[3+30-20], ".log")); err != nil {
			t.Fatal(err)
		}
		expect(t, b, Options{Offset: new(uint64(18))}, 18, 30, "--offset 31` continues")
	}
}
