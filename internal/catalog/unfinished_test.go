package catalog

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// overtake uploads segments that record an uploaded prefix.
func (g backedUp) overtake(l *catalogtest.Log, prefix uint64, bounds ...uint64) {
	g.b.Metadata = map[string]string{bucket.UploadedBelowKey: fmt.Sprint(prefix)}
	l.Upload(bounds...)
	g.b.Metadata = nil
}

// Each case continues a log in which segment 20 has overtaken segment 10.
func TestUnfinishedUploads(t *testing.T) {
	type log = *catalogtest.Log
	const ended = "start 0: 0-9 [not_uploaded 10-]"
	const gap = "start 0: 0-9 20-29 [gap 10-19]"
	for name, tc := range map[string]struct {
		build func(g backedUp, l log)
		query query
		want  string
	}{
		"no manifest names the later segment": {want: ended},
		"a manifest names the later segment":  {want: ended, build: func(g backedUp, _ log) { g.publish() }},
		"two holes":                           {want: ended, build: func(g backedUp, l log) { g.overtake(l, 0, 40, 50) }},
		"the volume is running":               {want: ended, build: func(g backedUp, _ log) { g.v.Claim(0) }},
		"the caller wants the later segments": {want: gap, query: query{keepHoles: true}},
		"a compacted log": {want: ended, build: func(g backedUp, l log) {
			l.Compacted = true
			g.overtake(l, 10, 30, 40)
		}},
		"a later prefix includes the first hole": {want: gap + " [not_uploaded 30-]", build: func(g backedUp, l log) { g.overtake(l, 30, 40, 50) }},
		"an upload records no prefix":            {want: "start 0: 0-9 20-29 30-39 [gap 10-19]", build: func(_ backedUp, l log) { l.Upload(30, 40) }},
		"a manifest names the hole": {want: gap, build: func(g backedUp, _ log) {
			other := g.w.Log("t-0").Upload(0, 10, 20)
			g.w.PutManifests()
			lose(g.T, g.b, other, 1)
		}},
		"the backup has the beginning of the hole": {want: "start 0: 0-9 [not_uploaded 15-] +10-14", build: func(g backedUp, l log) {
			l.Tail(10, 15)
			g.publish()
		}},
		"the backup has the whole hole": {want: "start 0: 0-9 +10-29", build: func(g backedUp, l log) {
			l.Tail(10, 20)
			g.publish()
		}},
		"the pack of the hole is lost": {want: gap, build: func(g backedUp, l log) {
			l.Tail(10, 20)
			g.must(g.b.Delete(g.Context(), g.publish()...))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			l := g.v.Log("t-0").Upload(0, 10)
			g.publish()
			g.overtake(l, 10, 20, 30)
			if tc.build != nil {
				tc.build(g, l)
			}
			c, err := Open(t.Context(), Options{Store: bucket.Plain(g.b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
			g.must(err)
			tc.query.name = "t-0"
			tc.query.tails = true
			found, err := c.OpenLog(t.Context(), tc.query)
			g.must(err)
			if got := tailSummary(found); got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}
