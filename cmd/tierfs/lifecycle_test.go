//go:build nightly

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// ruledBucket is a bucket whose lifecycle rule a test can change.
type ruledBucket struct {
	flags    []string       // the settings of the store
	readable bool           // the credentials may read the rules
	expire   func(days int) // sets the rule "old"; 0 removes it
}

// With only the minimum permissions, the store's responses are the only sign of a rule.
func TestLifecycleRuleAnnounced(t *testing.T) {
	var days atomic.Int64
	memory := s3test.StartMemory(t, s3test.Kind{})
	memory.Allow("s3:ListBucket", "s3:PutObject", "s3:GetObject", "s3:DeleteObject")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := days.Load(); n > 0 {
			expiry := time.Now().UTC().Add(objstore.Days(n) + objstore.Day/2).Format(http.TimeFormat)
			w.Header().Set("X-Amz-Expiration", fmt.Sprintf(`expiry-date=%q, rule-id="old"`, expiry))
		}
		memory.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	replaceFile(t, file, fmt.Appendf(nil, "[store.s3]\nendpoint = %q\nregion = \"r\"\naccess_key = \"a\"\nsecret_key = \"s\"\n", server.URL))
	followLifecycleRule(t, ruledBucket{
		flags:  []string{"--config", file, "--store", "s3://" + s3test.Bucket + "/p"},
		expire: func(n int) { days.Store(int64(n)) },
	})
}

// followLifecycleRule adds, changes and removes a rule under a running mount.
func followLifecycleRule(t *testing.T, b ruledBucket) {
	w := newClusterWorld(t, 1, "clicks-0")
	for _, partition := range []string{"orders-0", "clicks-0"} {
		must(t, os.Remove(filepath.Join(w.backingDir, partition, "partition.metadata"))) // the cluster chooses the topic ids
	}
	doctor := func() string { return w.run(slices.Concat([]string{"doctor", w.backingDir}, b.flags)...).stdout }
	setRule := func(days int) {
		b.expire(days)
		w.must("reload", w.backingDir)
	}
	w.mount(b.flags...)
	setRule(0)
	w.awaitLifecycleRisks("")
	for _, out := range []string{doctor(), w.run("status", w.backingDir).stdout} {
		if strings.Contains(strings.ToLower(out), "lack s3:getlifecycleconfiguration") == b.readable {
			t.Errorf("the rules are readable: %v, but the output is:\n%s", b.readable, out)
		}
	}
	b.expire(30)
	const rule = `lifecycle rule "old" deletes objects after 30 days`
	if out := doctor(); !strings.Contains(strings.Join(strings.Fields(out), " "), rule) {
		t.Errorf("doctor does not show the new rule:\n%s", out)
	}
	setRule(30)
	w.awaitLifecycleRisks("lifecycle-doubt [clicks orders]")
	w.stop()

	kafka := fakekafka.Start(t, "cluster", map[string]string{"orders": "5184000000", "clicks": "86400000"}) // 60 days and 1 day
	w.mount(slices.Concat(b.flags, []string{"--kafka-bootstrap-servers", kafka})...)
	w.awaitLifecycleRisks("lifecycle-loss [orders]")
	w.run("evict", "--all", w.backingDir)
	if n := w.status().Segments["remote"]; n != 3 {
		t.Errorf("%d segments are evicted, want only the 3 of clicks", n)
	}
	if r := w.run("status", w.backingDir); !strings.HasPrefix(r.stdout, "ERROR") || !strings.Contains(r.stdout, rule) {
		t.Errorf("status: %+v", r)
	}
	setRule(90)
	w.awaitLifecycleRisks("")
	if out := doctor(); strings.Contains(out, `"old"`) {
		t.Errorf("doctor warns about a harmless rule:\n%s", out)
	}
	w.must("evict", "--all", w.backingDir)
	if n := w.status().Segments["remote"]; n != 6 {
		t.Errorf("%d segments are evicted, want 6", n)
	}
	setRule(0)
	if rules := w.status().Lifecycle.Rules; len(rules) > 0 {
		t.Errorf("after the removal: %q", rules)
	}
	w.stop()
}

// awaitLifecycleRisks waits until the risks from lifecycle rules have the given codes and topics.
func (w *world) awaitLifecycleRisks(want string) {
	w.t.Helper()
	wait.Eventually(w.t, "the lifecycle risks are "+want, func() bool {
		got := ""
		for _, r := range w.status().Risks {
			if strings.HasPrefix(r.Code, "lifecycle-") {
				got += fmt.Sprint(r.Code, " ", r.Topics)
			}
		}
		return got == want
	})
}
