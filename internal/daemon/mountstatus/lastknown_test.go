package mountstatus

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// source is a number whose collection takes some time.
type source struct{ value, takes, collections atomic.Int64 }

func (s *source) collect() int64 {
	s.collections.Add(1)
	value := s.value.Load()
	time.Sleep(time.Duration(s.takes.Load()))
	return value
}

func expect(t *testing.T, v *lastKnown[int64], want int64, wantAge, wantWait time.Duration) {
	t.Helper()
	began := time.Now()
	got, age := v.Get()
	if waited := time.Since(began); got != want || age != wantAge || waited != wantWait {
		t.Errorf("got %d, which is %v old, after %v", got, age, waited)
	}
}

func TestBlockedCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s source
		v := newLastKnown(s.collect, time.Second)
		s.value.Store(1)
		s.takes.Store(int64(time.Minute))
		expect(t, v, 1, 0, time.Minute) // nothing is known yet

		s.value.Store(2)
		expect(t, v, 1, 61*time.Second, time.Second)
		expect(t, v, 1, 61*time.Second, 0)
		if n := s.collections.Load(); n != 2 {
			t.Errorf("%d collections", n)
		}

		v.Wait()
		s.value.Store(3)
		s.takes.Store(0)
		expect(t, v, 3, 0, 0)
	})
}

func TestReaderSeesItsOwnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s source
		v := newLastKnown(s.collect, time.Second)
		s.takes.Store(int64(100 * time.Millisecond))
		var readers sync.WaitGroup
		readers.Go(func() { v.Get() })
		synctest.Wait()

		s.value.Store(1)
		for range 10 {
			readers.Go(func() { expect(t, v, 1, 0, 200*time.Millisecond) })
		}
		readers.Wait()
		if n := s.collections.Load(); n != 2 {
			t.Errorf("%d collections", n)
		}
	})
}
