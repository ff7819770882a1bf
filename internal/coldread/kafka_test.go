package coldread

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// openJar keeps an archive with the given entries open until the test ends.
func openJar(t *testing.T, name string, classes ...string) (path string) {
	f, err := os.Create(filepath.Join(t.TempDir(), name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })

	jar := zip.NewWriter(f)
	for _, class := range classes {
		if _, err := jar.Create(class); err != nil {
			t.Fatal(err)
		}
	}
	if err := jar.Close(); err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

func TestInspectJars(t *testing.T) {
	for name, tc := range map[string]struct {
		open    func(*testing.T)
		want    version
		wantErr error
	}{
		"no jar":         {func(*testing.T) {}, unknownVersion, errNoJar},
		"other jars":     {func(t *testing.T) { openJar(t, "a.jar", "A.class") }, unknownVersion, errNoJar},
		"another suffix": {func(t *testing.T) { openJar(t, "a.zip", tlsClass) }, unknownVersion, errNoJar},
		"4.4": {func(t *testing.T) {
			openJar(t, "a.jar", "A.class")
			openJar(t, "b.jar", tlsClass)
			openJar(t, "c.jar", "C.class")
		}, before45, nil},
		"4.5, replaced by an upgrade": {func(t *testing.T) { os.Remove(openJar(t, "a.jar", tlsClass, readErrorClass)) }, since45, nil},
		"4.5 beside an empty file": {func(t *testing.T) {
			os.Truncate(openJar(t, "a.jar"), 0)
			openJar(t, "b.jar", tlsClass, readErrorClass)
		}, since45, nil},
		"both": {func(t *testing.T) {
			openJar(t, "a.jar", tlsClass, readErrorClass)
			openJar(t, "plugin.jar", tlsClass)
		}, unknownVersion, errMixedJars},
	} {
		t.Run(name, func(t *testing.T) {
			tc.open(t)
			if got, err := inspectJars(uint32(os.Getpid())); got != tc.want || !errors.Is(err, tc.wantErr) {
				t.Errorf("version %d: %v", got, err)
			}
		})
	}
}

// Only a process that behaves like Kafka is reported, and only a recognized one is switched.
func TestUninspected(t *testing.T) {
	k := newFakeKafka(t, unknownVersion)
	if pids, err := k.Kafkas(), k.Uninspected(); pids != nil || err != nil {
		t.Errorf("a program that has written a segment: %v, %v", pids, err)
	}
	k.servingVersion(k.handler)
	if err := k.Uninspected(); !errors.Is(err, errNoJar) {
		t.Errorf("after a read by a request handler: %v", err)
	}

	k = newFakeKafka(t, since45)
	k.Opened(0, Opening{Segment: new(Segment)})
	if pids, err := k.Kafkas(), k.Uninspected(); !slices.Equal(pids, []int{os.Getpid()}) || err != nil {
		t.Errorf("a broker beside a hidden program: %v, %v", pids, err)
	}
	for _, want := range []error{os.ErrPermission, nil} {
		k.SetSwitchError(os.Getpid(), want)
		if err := k.Uninspected(); !errors.Is(err, want) {
			t.Errorf("after a switch with the result %v: %v", want, err)
		}
	}

	for kind, want := range map[layout.Kind]error{layout.Kafka: errOtherNamespace, layout.Iggy: nil} {
		p := newPolicy(t, kind, nil)
		p.Opened(0, Opening{Segment: new(Segment)})
		if err := p.Uninspected(); !errors.Is(err, want) {
			t.Errorf("a hidden %s: %v", kind, err)
		}
	}
}

// An error that can pass does not decide a broker's version for good.
func TestInspectionIsRepeatedAfterAnError(t *testing.T) {
	k := newFakeKafka(t, since45)
	results := []error{os.ErrDeadlineExceeded, nil}
	k.kafkas.inspect = func(uint32) (version, error) {
		err := results[0]
		results = results[1:]
		if err != nil {
			return unknownVersion, err
		}
		return since45, nil
	}

	for _, want := range []version{unknownVersion, since45, since45} {
		if got := k.servingVersion(k.handler); got != want {
			t.Errorf("version %d, want %d", got, want)
		}
	}
}
