package flow

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// A new bandwidth limit also applies to uploads in flight.
func TestRateOfRunningUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(minPiece)
		r := Throttle(t.Context(), l, bytes.NewReader(make([]byte, 100*minPiece)))
		time.AfterFunc(10*time.Second, func() { SetRate(l, Unlimited) })
		began := time.Now()
		if n, err := r.ReadAt(make([]byte, 100*minPiece), 0); n != 100*minPiece || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
		if took := time.Since(began); took < 10*time.Second || took > 12*time.Second {
			t.Errorf("it took %v", took)
		}
		SetRate(l, minPiece)
		if _, err := r.ReadAt(make([]byte, maxPiece), 0); err != nil {
			t.Errorf("with a lower rate: %v", err)
		}
	})
}
