package summary

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
)

// sample is a summary in format version 1. Later versions must still read it.
const sample = `{"version":1,"content":{"volume_id":"id","epoch":2,"cluster":"C","node":"1","host":"h","mountpoint":"/k","version":"0.4.0",
"page":"http://h:9464/","starting":true,"problems":[{"code":"paused","severity":"warning","problem":"p","cure":"c"}],
"disk_size_bytes":1,"disk_used_bytes":2,"local_bytes":3,"remote_bytes":4,"stored_bytes":5,"saved_bytes":6,"sharing_ratio":1.5,
"backup":"on","backup_age_seconds":7,"cost":{"currency":"USD","storage_month":8},"brokers":[{"node":"1","host":"k"}],"later":0}}`

func compressed(plain string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(plain)) // a buffer does not fail
	_ = w.Close()
	return b.Bytes()
}

func TestStoredFormat(t *testing.T) {
	want := &Summary{
		VolumeID: "id", Epoch: 2, Cluster: "C", Node: "1", Host: "h", Mountpoint: "/k", Version: "0.4.0", Page: "http://h:9464/", Starting: true,
		Problems: []status.Problem{{Code: "paused", Severity: status.SeverityWarning, Problem: "p", Fix: "c"}},
		Sizes:    Sizes{1, 2, 3, 4, 5, 6, 0, 0, nil}, SharingRatio: 1.5, Backup: "on", BackupAgeSeconds: 7,
		Cost: &status.Cost{Currency: "USD", StorageMonth: 8}, Brokers: []Broker{{Node: "1", Host: "k"}},
	}
	if got, err := decode(compressed(sample)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	store := sim.New(sim.Options{})
	err := Write(t.Context(), bucket.Plain(store), "p", "owner", want)
	for _, foreign := range []string{"README", "a.summary.bak", "old/a.summary", ".summary"} {
		err = errors.Join(err, storetest.ErrOf(store.Put(t.Context(), "p/_status/"+foreign, objstore.BytesBody([]byte("x")), objstore.PutOptions{})))
	}
	listed, listErr := List(t.Context(), store, "p")
	if err != nil || listErr != nil || len(listed) != 1 || listed["owner"].Key != "p/_status/owner.summary" || bucket.ValidName(Dir) {
		t.Fatal(listed, err, listErr)
	}
	if got, err := Read(t.Context(), bucket.Plain(store), listed["owner"]); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestInvalidSummaries(t *testing.T) {
	for name, tc := range map[string]struct {
		old, new string
		want     error
	}{
		"later version":    {`"version":1`, `"version":2`, ErrNewer},
		"no volume id":     {`"volume_id":"id"`, `"volume_id":""`, ErrCorrupt},
		"negative log":     {`"local_bytes":3`, `"local_log_bytes":-3`, ErrCorrupt},
		"negative size":    {`"local_bytes":3`, `"local_bytes":-3`, ErrCorrupt},
		"huge cost":        {`"storage_month":8`, `"storage_month":1e308`, ErrCorrupt},
		"unprintable time": {`"cure":"c"`, `"since":"2026-01-01T00:00:00+24:00"`, ErrCorrupt},
	} {
		if _, err := decode(compressed(strings.Replace(sample, tc.old, tc.new, 1))); !errors.Is(err, tc.want) || !IsUnusable(err) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestOnlyWebAddressesAreKept(t *testing.T) {
	for address, kept := range map[string]bool{
		"https://h/brokers/3": true, "http://[::1]:9464/": true,
		"javascript:alert(1)": false, "javascript://h/%0aalert(1)": false, " http://h/": false, "data:text/html,x": false,
		"file:///etc/passwd": false, "//h/": false, "http://": false, "http://trusted@h/": false,
	} {
		s, err := decode(compressed(strings.Replace(sample, "http://h:9464/", address, 1)))
		if err != nil || (s.Page != "") != kept {
			t.Errorf("%s: got %+v, %v", address, s, err)
		}
	}
}

// FuzzDecode takes its input as the stored bytes, and as the JSON inside them.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(sample))
	f.Add(compressed(sample))
	f.Add([]byte(`{"version":1,"content":{"volume_id":"x","page":"HTTP://h","problems":[{"severity":"x y"},null],"cost":null}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, stored := range [][]byte{b, compressed(string(b))} {
			s, err := decode(stored)
			if err != nil {
				if !IsUnusable(err) {
					t.Fatal(err)
				}
				continue
			}
			if _, err := json.Marshal(s); err != nil {
				t.Fatal(err)
			}
			if page := strings.ToLower(s.Page); page != "" && !strings.HasPrefix(page, "http://") && !strings.HasPrefix(page, "https://") {
				t.Fatalf("the page is %q", s.Page)
			}
			for _, p := range s.Problems {
				if p.Severity != status.SeverityError && p.Severity != status.SeverityWarning {
					t.Fatalf("the severity is %q", p.Severity)
				}
			}
		}
	})
}
