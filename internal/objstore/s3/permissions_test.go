package s3_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// policy returns the actions of the smallest policy that docs/reference/stores.md has.
func policy(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/reference/stores.md")
	if err != nil {
		t.Fatal(err)
	}
	var actions []string
	minimum, _, _ := strings.Cut(string(text), "For the bucket's configuration, add")
	for _, m := range regexp.MustCompile(`"(s3:[A-Za-z]+)"`).FindAllStringSubmatch(minimum, -1) {
		actions = append(actions, m[1])
	}
	return actions
}

// The documented policy is sufficient for all store operations, and a probe names each missing
// permission. Without the permission to delete, repeated probes leave only one object.
func TestPermissions(t *testing.T) {
	all := policy(t)
	s, m := memory(t, s3test.Kind{})
	m.Allow(all...)
	if _, err := objstore.Probe(t.Context(), s, "p"); err != nil {
		t.Fatalf("with %q: %v", all, err)
	}
	// so that there is something to read
	if _, err := s.Put(t.Context(), "p/k", body(1, 1), objstore.PutOptions{IfAbsent: true}); err != nil {
		t.Error(err)
	}
	if _, err := s.Head(t.Context(), "p/missing"); !errors.Is(err, objstore.ErrNotFound) {
		t.Error(err)
	}
	for i, missing := range all {
		for _, also := range all[i:] {
			m.Allow(slices.DeleteFunc(slices.Clone(all), func(a string) bool { return a == missing || a == also })...)
			for range 2 {
				_, err := objstore.Probe(t.Context(), s, "p")
				wantErr(t, err, objstore.ErrAuth)
				checkLine(t, err, also)
				// The Put may have failed only because it replaces an object that cannot be
				// deleted.
				if missing != "s3:PutObject" || also != "s3:DeleteObject" {
					checkLine(t, err, missing)
				}
				for _, other := range all {
					if other != missing && other != also && strings.Contains(err.Error(), other) {
						t.Errorf("without %s and %s: %v", missing, also, err)
					}
				}
			}
			if n := len(m.Keys()); n > 2 {
				t.Fatalf("without %s and %s the probe leaves %q", missing, also, m.Keys())
			}
		}
	}
	m.Allow(all...)
	if err := s.Delete(t.Context(), m.Keys()...); err != nil || len(m.Keys()) > 0 {
		t.Errorf("%v, %q", err, m.Keys())
	}
}

// The capabilities that the docs name for a key of Backblaze B2 stand for exactly the actions that
// TestPermissions tries.
func TestPermissionsOfB2(t *testing.T) {
	actionOf := map[string]string{
		"listFiles": "s3:ListBucket", "readFiles": "s3:GetObject", "writeFiles": "s3:PutObject", "deleteFiles": "s3:DeleteObject",
	}
	text, err := os.ReadFile("../../../docs/reference/stores.md")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range regexp.MustCompile("`([a-z]+Files)`").FindAllStringSubmatch(string(text), -1) {
		got = append(got, actionOf[m[1]])
	}
	slices.Sort(got)
	if want := slices.Sorted(slices.Values(policy(t))); !slices.Equal(got, want) {
		t.Errorf("the capabilities allow %q, want %q", got, want)
	}
}
