package seed

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

func TestInvalidRequests(t *testing.T) {
	m := &bucket.Manifest{Records: make(bucket.Markers, 2)}
	plan := backing.Attachment{Plan: "p"}
	hidden := &Prepared{}
	lost := &Restoration{
		Private: map[marker.Incarnation]bucket.Registration{},
		Write:   func(*bucket.Manifest) error { return nil },
	}
	copyObject := func(context.Context, int, remote.Segment) error { return nil }
	writeLocal := func(Options, int) error { return nil }

	for _, tc := range []struct {
		want    string
		request Request
	}{
		{`"" is unknown`, Request{Manifest: m}},
		{`"other" is unknown`, Request{Mode: "other", Manifest: m}},
		{"needs Manifest", Request{Mode: ModeReplica}},
		{"needs one origin", Request{Mode: ModeReplica, Manifest: m, Origins: make([]bucket.Registration, 1)}},
		{"needs Attach", Request{Mode: ModeAttach, Manifest: m}},
		{"needs Prepared", Request{Mode: ModePrepare, Manifest: m}},
		{"needs Restore", Request{Mode: ModeRestore, Manifest: m}},
		{"Restore.Private", Request{Mode: ModeRestore, Manifest: m, Restore: &Restoration{Write: lost.Write}}},
		{"Restore.Write", Request{Mode: ModeRestore, Manifest: m, Restore: &Restoration{Private: lost.Private}}},
		{"excludes Restore", Request{Mode: ModeReplica, Manifest: m, Restore: lost}},
		{"excludes Attach", Request{Mode: ModePrepare, Manifest: m, Prepared: hidden, Attach: plan}},
		{"excludes Prepared", Request{Mode: ModeRestore, Manifest: m, Restore: lost, Prepared: hidden}},
		{"excludes Copy", Request{Mode: ModeRestore, Manifest: m, Restore: lost, Copy: copyObject}},
		{"excludes Copy and Local", Request{Mode: ModeRestore, Manifest: m, Restore: lost, Local: writeLocal}},
	} {
		t.Run(tc.want, func(t *testing.T) {
			// This Seeder has no volume, so it panics if it begins any work.
			err := new(Seeder).Seed(t.Context(), tc.request)
			if !errors.Is(err, ErrInvalidRequest) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v", err)
			}
		})
	}
}
