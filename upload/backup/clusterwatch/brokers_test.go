package clusterwatch

import "testing"

func TestBrokersOfTheLastCapture(t *testing.T) {
	inWorld(t, func(w *world) {
		w.next()
		if got := w.Brokers(); len(got) != 2 || got[0].Node != "0" || got[1].Node != "1" || got[0].Host == "" {
			t.Errorf("got %+v", got)
		}
		w.cluster = "another"
		w.next()
		if got := w.Brokers(); got != nil || (*Watcher)(nil).Brokers() != nil {
			t.Errorf("after a failure: %+v", got)
		}
	})
}
