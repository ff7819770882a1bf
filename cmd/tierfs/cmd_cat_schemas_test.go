package main

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// putTopic adds a topic with one partition, whose records have these pairs of a key and a value.
func putTopic(r *catalogtest.Replica, name string, pairs ...string) {
	putPartition(r, name, name+"-0", pairs)
}

func putPartition(r *catalogtest.Replica, topic, directory string, pairs []string) {
	r.Topic = strings.Repeat(topic, 21)[:21] + "A"
	putSegment(r.Log(directory), 0, pairs...)
	r.PutManifests()
}

func putSegment(l *catalogtest.Log, base uint64, pairs ...string) {
	count := int32(len(pairs) / 2)
	b := kmsg.RecordBatch{FirstOffset: int64(base), Magic: 2, LastOffsetDelta: count - 1, ProducerID: -1, NumRecords: count}
	for i := range count {
		one := kmsg.Record{OffsetDelta: i, Key: []byte(pairs[2*i]), Value: []byte(pairs[2*i+1])}
		body := one.AppendTo(nil)[1:] // without its length of zero
		b.Records = append(binary.AppendVarint(b.Records, int64(len(body))), body...)
	}
	batch := b.AppendTo(nil)
	kafka.SealBatch(batch)
	l.Store(base, base+uint64(count-1), batch, nil)
}

func TestCatSchemas(t *testing.T) {
	const (
		key      = `{"keytype":"SCHEMA","subject":"a-value","version":1,"magic":1}`
		asInt    = `{"subject":"a-value","version":1,"id":1,"schema":"\"int\""}`
		asString = `{"subject":"a-value","version":1,"id":1,"schema":"\"string\""}`
		five     = "\x00\x00\x00\x00\x01\x0a"
	)
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	putTopic(r, "a", five, five, five, five)
	putTopic(r, "b", "k", five, "k", "plain", "k", five)
	putTopic(r, "windowed", five+"\x00\x00\x01\x9c\xa8\x69\x50\x00", five)
	putTopic(r, "glue", "k", "\x03\x000123456789abcdef\x0a")
	// Another cluster has the only topic _schemas.
	other := b.Replica("other", 1, time.Hour)
	other.Private = true
	other.Owner.Broker = strings.Replace(other.Owner.Broker, catalogtest.Cluster, "other", 1)
	other.Files["meta.properties"] = []byte(strings.ReplaceAll(other.Owner.Broker, " ", "\n"))
	other.Claim(time.Hour)
	putTopic(other, "_schemas", key, asString)
	without := directoryStore(t, b)
	putTopic(r, "_schemas", key, asInt)
	putTopic(r, "renamed", key, asString)
	putPartition(r, "d", "deleted-0.0123456789abcdef0123456789abcdef-stray", []string{key, asInt})
	unnamed := b.Replica("unnamed", 2, time.Hour) // of no known cluster
	unnamed.Private = true
	unnamed.Owner.Broker = ""
	delete(unnamed.Files, "meta.properties")
	unnamed.Claim(time.Hour)
	putTopic(unnamed, "u", "k", five)
	with := directoryStore(t, b)
	described := filepath.Join(t.TempDir(), "topics")
	if err := os.WriteFile(described, []byte("Topic: a\tTopicId: aaaaaaaaaaaaaaaaaaaaaA\nTopic: _schemas\tTopicId: _schemas_schemas_scheA\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		switch {
		case user != "me":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/schemas/ids/1":
			fmt.Fprint(w, asInt)
		case r.URL.Path == "/broken/schemas/ids/1":
			w.WriteHeader(http.StatusBadGateway)
		default:
			http.NotFound(w, r)
		}
	}))
	defer registry.Close()
	const schema = "--value-format schema "
	for _, tc := range []struct {
		store         []string
		args          string
		status, lines int
		says          string
	}{
		{with, schema + "--key-format schema a", 0, 2, `"key":5,"key_schema_id":1,"value":5,"value_schema_id":1,"headers":[]}`},
		{with, "--key-format schema windowed", 0, 1, `"key":5,"key_window_base64":"AAABnKhpUAA=","key_schema_id":1,`},
		{with, schema + "glue", 1, 1, "probably in the format of AWS Glue"},
		{without, schema + "--include-removed glue", 1, 0, "in glue-0, the data is probably in the format of AWS Glue"},
		{with, schema + "--format raw a", 0, 2, "5\n5\n"},
		{with, schema + "a b", 1, 5, `"key":"k","value_base64":"cGxhaW4=","value_error":"the data does not begin`},
		{with, schema + "b a", 1, 5, "tierfs: b-0: 1 record could not be decoded, so the output has base64 instead; the first is at offset 1: value: "},
		{with, schema + "--count 3 a b", 0, 3, `"topic":"b"`},
		{with, schema + "--count 2 a b", 0, 2, ""},
		{with, schema + "--end-offset 1 a b", 0, 2, ""},
		{with, schema + "--schema-topic renamed a", 1, 2, "schema 1: the data ends too early"},
		{with, schema + "--schema-context x a", 1, 2, "has it in these contexts: .;"},
		{with, schema + "--schema-context . a", 0, 2, ""},
		{with, "--end-offset 3 a b", 1, 5, "tierfs: a-0: --end-offset 3 is beyond"},
		{with, "a missing", 1, 0, `no topic "missing"`},
		{with, "--topic-id a=aaaaaaaaaaaaaaaaaaaaaA --topic-id c=cccccccccccccccccccccA a b", 0, 5, "--topic-id has no effect for c"},
		{without, schema + "a", 1, 0, "no topic _schemas of this cluster"},
		{without, schema + "--schema-registry " + registry.URL + " a", 0, 2, `"value":5,`},
		{without, schema + "--schema-registry " + registry.URL + "/broken a", 1, 0, "HTTP status 502"},
		{without, schema + "--schema-registry " + strings.Replace(registry.URL, "//", "//you:x@", 1) + " a", 1, 0, "check the credentials"},
		{without, schema + "--schema-registry " + registry.URL + "/wrong a", 1, 0, "check the URL"},
		{with, schema + "--schema-topic renamed u", 1, 0, "no topic renamed of this cluster"},
		{with, schema + "--schema-topic deleted a", 2, 0, "--topic-id deleted=dddddddddddddddddddddA reads it anyway"},
		{with, schema + "--topic-id _schemas=_schemas_schemas_scheA a", 0, 2, ""},
		{with, schema + "--topic-id @" + described + " a", 0, 2, ""},
		{with, schema + "--topic-id @" + described + " b", 2, 0, "no id for the topic b"},
		{with, "--topic-id @" + described + " a b", 2, 0, "no id for the topic b"},
		{with, schema + "--schema-registry " + registry.URL + " --schema-registry http://me:hidden@127.0.0.1 a", 2, 0, "--schema-registry is repeated"},
		{with, "a a", 2, 0, "named twice"},
		{with, "--offset 1 --end-offset 1 a", 2, 0, "no record would be printed"},
		{with, "--value-format avro a", 2, 0, "use auto, string, base64, json or schema"},
		{with, "--format raw --key-format json a", 2, 0, "prints no keys"},
		{with, "--schema-registry " + registry.URL + " a", 2, 0, "needs --value-format schema"},
		{with, schema + "--schema-registry= a", 2, 0, "is empty"},
		{with, schema + "--schema-registry-ca-file x a", 2, 0, "needs --schema-registry"},
		{with, schema + "--schema-topic x --schema-registry " + registry.URL + " a", 2, 0, "omit one"},
	} {
		var stdout, stderr strings.Builder
		p := program{stdout: &stdout, stderr: &stderr, environ: []string{"TIERFS_SCHEMA_REGISTRY_USER_INFO=me:x"}}
		err := p.run(t.Context(), slices.Concat([]string{"cat"}, tc.store, strings.Fields(tc.args)))
		out := fmt.Sprint(&stdout, &stderr, err)
		if exitStatus(err) != tc.status || strings.Count(stdout.String(), "\n") != tc.lines || !strings.Contains(out, tc.says) || strings.Contains(out, "not a setting") || strings.Contains(out, "hidden") {
			t.Errorf("cat %s: exit status %d, want %d, %d records and %q in:\n%s", tc.args, exitStatus(err), tc.status, tc.lines, tc.says, out)
		}
	}
}

// Each record of _schemas has its own segment, and defines the id that is one more than its offset.
// The purged records need the schema 2, and the remaining one needs the schema 4.
func TestCatRemovedSchemas(t *testing.T) {
	const schemasID = "sssssssssssssssssssssA"
	compact := func(b *catalogtest.Bucket, l *catalogtest.Log) {
		content, _ := b.Bytes(bucket.ManifestKey(catalogtest.Prefix, "a", l.Markers[0].Incarnation))
		version, err := bucket.DecodeManifest[bucket.Manifest](content)
		must(t, err)
		now := time.Now()
		content, err = bucket.EncodeManifest(bucket.FinalManifest{
			Cluster: catalogtest.Cluster, Removed: now, Until: now.Add(time.Hour), Manifest: version,
			History: &bucket.History{Began: now, Cleaned: true, CleanedEnd: 2},
		})
		must(t, err)
		id := bucket.NewHistoryID(bucket.HashPartition(schemasID, "_schemas-0"))
		b.Object(bucket.HistoryPrefix(catalogtest.Prefix, "a")+id.String(), content, nil)
		l.Markers = slices.Delete(l.Markers, 1, 2)
		l.Compacted = true
		l.Contiguous = true
	}
	for name, remove := range map[string]func(*catalogtest.Bucket, *catalogtest.Log){
		"compacted": compact,
		"purged":    func(_ *catalogtest.Bucket, l *catalogtest.Log) { l.Remove(3, time.Minute) },
		"gap": func(b *catalogtest.Bucket, l *catalogtest.Log) {
			l.Remove(3, time.Minute)
			must(t, b.Delete(t.Context(), l.Key(l.Markers[2], ".log")))
		},
	} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, time.Hour)
		orders := r.Log("orders-0")
		putSegment(orders, 0, slices.Repeat([]string{"k", "\x00\x00\x00\x00\x02\x0a"}, 50)...)
		putSegment(orders, 50, "k", "\x00\x00\x00\x00\x04\x0a")
		orders.Remove(50, time.Minute)
		r.Topic = schemasID
		l := r.Log("_schemas-0")
		for i := range uint64(4) {
			putSegment(l, i, fmt.Sprintf(`{"keytype":"SCHEMA","subject":"s","version":%d}`, i+1), fmt.Sprintf(`{"id":%d,"schema":"\"int\""}`, i+1))
		}
		r.PutManifests()
		remove(b, l)
		r.PutManifests()
		state := &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now().Add(-2 * time.Minute), Topics: []clusterstate.Topic{
			{Name: "orders", ID: catalogtest.TopicID, Partitions: 1}, {Name: "_schemas", ID: schemasID, Partitions: 1},
		}}
		must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", state))
		must(t, clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", &clusterstate.Point{
			State: state, Ended: state.Captured, Logs: map[string][]clusterstate.Log{catalogtest.TopicID: {{End: 51}}, schemasID: {{End: 4}}},
		}))
		store := directoryStore(t, b)
		for flags, count := range map[string]int{"": 1, "--include-removed": 51, "--at 90s": 51} {
			var stdout, stderr strings.Builder
			p := program{stdout: &stdout, stderr: &stderr}
			err := p.run(t.Context(), slices.Concat(strings.Fields("cat orders --value-format schema --format raw "+flags), store))
			warns := strings.Contains(stderr.String(), "the history of _schemas is incomplete")
			if err != nil || stdout.String() != strings.Repeat("5\n", count) || warns != (name == "gap" && flags != "") {
				t.Errorf("%s, with %q: %v, %q\n%s", name, flags, err, &stdout, &stderr)
			}
		}
	}
}
