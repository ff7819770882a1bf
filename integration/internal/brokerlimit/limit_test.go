package brokerlimit

import (
	"slices"
	"testing"
	"testing/synctest"
)

// fakeTest is a test that ends on demand, and that continues after a failure.
type fakeTest struct {
	testing.TB
	name     string
	cleanups []func()
	failed   bool
}

func (f *fakeTest) Name() string          { return f.name }
func (f *fakeTest) Cleanup(do func())     { f.cleanups = append(f.cleanups, do) }
func (f *fakeTest) Fatalf(string, ...any) { f.failed = true }

func (f *fakeTest) end() {
	for _, do := range slices.Backward(f.cleanups) {
		do()
	}
}

func TestLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(3)
		parent := &fakeTest{TB: t, name: "a"}
		l.Reserve(parent, 2)
		l.Use(parent, 1)

		large := &fakeTest{TB: t, name: "ab"}
		started := make(chan struct{}, 1)
		go func() {
			l.Use(large, 5)
			started <- struct{}{}
		}()
		synctest.Wait()

		// The subtests do not queue behind the test that waits.
		for _, n := range []int{1, 1, 2} {
			sub := &fakeTest{TB: t, name: "a/sub"}
			l.Use(sub, n)
			sub.end()
			if sub.failed != (n > 1) {
				t.Errorf("a subtest used %d brokers, of which 1 was left; failed: %v", n, sub.failed)
			}
		}
		synctest.Wait()
		if len(started) > 0 {
			t.Error("a test that exceeds the limit runs together with another")
		}
		parent.end()
		<-started
		large.end()
		if parent.failed || large.failed || !l.free.TryAcquire(3) {
			t.Error("a test has failed, or has kept its brokers")
		}
	})
}
