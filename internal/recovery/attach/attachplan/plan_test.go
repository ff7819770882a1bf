package attachplan

import (
	"bytes"
	"compress/gzip"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func sample() *Plan {
	return &Plan{
		Version: Version, ID: "0123456789abcdef", Created: time.Unix(1e9, 0).UTC(), Shift: 7,
		Source: Source{Store: "s3://b/p", Prefix: "p", Cluster: "S"}, Target: Target{Cluster: "T"},
		Topics: []Topic{{Name: "new", SourceName: "old", SourceID: "id", Partitions: []Partition{
			{Number: 0, Replicas: []int32{2, 1}, Start: 5, End: 9, Aborts: []Transaction{{ProducerID: 3, FirstOffset: 8}}},
			{Number: 1, Replicas: []int32{3, 2}},
		}}},
		Groups: []Group{{Name: "g", Offsets: []GroupOffset{{Topic: "new", Offset: 9, Saved: 20}}}},
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestPlanFile(t *testing.T) {
	content := must(sample().Marshal())
	if got, err := Parse(content); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if _, err := Parse([]byte("\n")); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "generate the plan again") {
		t.Errorf("an empty file: %v", err)
	}
	for _, edit := range []struct {
		from, to string
		want     error
	}{
		{`"version": 1`, `"version": 3, "later": true`, ErrNewer},
		{`"replicas"`, `"replicaz"`, ErrInvalid},
		{`"shift": 7`, `"shift": 0`, ErrInvalid},
		{`"name": "new"`, `"name": "../x"`, ErrInvalid},
		{`"id": "0123456789abcdef"`, `"id": "../owner"`, ErrInvalid},
		{`"partition": 1`, `"partition": 2`, ErrInvalid},
		{`"start": 5`, `"start": 10`, ErrInvalid},
		{`"offset": 9`, `"offset": 11`, ErrInvalid},
		{` 3,` + "\n", ` 2,` + "\n", nil}, // a producer id
		{"  3,\n", "  2,\n", ErrInvalid},  // a replica
	} {
		edited := strings.Replace(string(content), edit.from, edit.to, 1)
		if _, err := Parse([]byte(edited)); edited == string(content) || !errors.Is(err, edit.want) {
			t.Errorf("%s as %s: got %v, want %v", edit.from, edit.to, err, edit.want)
		}
	}
}

// An operator may change the replicas and the settings of a prepared plan, but not its logs.
func TestDigest(t *testing.T) {
	p := sample()
	p.Topics[0].Configs, p.Topics[0].Partitions[0].Replicas = map[string]string{"retention.ms": "-1"}, []int32{1, 2}
	if p.Digest() != sample().Digest() {
		t.Error("the digest covers settings or replicas")
	}
	p.Topics[0].Partitions[0].Aborts[0].ProducerID++
	if p.Digest() == sample().Digest() {
		t.Error("the digest does not cover the aborted transactions")
	}
}

func TestConfirmation(t *testing.T) {
	ctx, s, id := t.Context(), sim.New(sim.Options{}), sample().ID
	want := &Confirmation{Plan: sample(), Cluster: "T", Node: 2, LogDir: "/data", Partitions: []Confirmed{{"new-0", 4, 10}}, Volume: "v"}
	if err := Write(ctx, bucket.Plain(s), "p", "v", want); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(ctx, bucket.Plain(s), "p", "v", id); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if ids := must(List(ctx, s, "p", "v")); !slices.Equal(ids, []string{id}) {
		t.Errorf("listed %q", ids)
	}
	var later bytes.Buffer
	w := gzip.NewWriter(&later)
	must(w.Write([]byte(`{"version": 2, "content": []}`)))
	must(0, w.Close())
	damaged := must(format.Encode(Version, want))
	damaged[len(damaged)-6] ^= 1 // in the checksum
	for want, content := range map[error][]byte{ErrNewer: later.Bytes(), ErrInvalid: damaged} {
		must(0, storetest.ErrOf(s.Put(ctx, bucket.ConfirmationKey("p", "v", id), objstore.BytesBody(content), objstore.PutOptions{})))
		if _, err := Read(ctx, bucket.Plain(s), "p", "v", id); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	must(0, Delete(ctx, s, "p", "v", id))
	if _, err := Read(ctx, bucket.Plain(s), "p", "v", id); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("after the withdrawal: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(must(sample().Marshal()))
	f.Add(must(format.Encode(Version, &Confirmation{Plan: sample()})))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := decode(b); err == nil {
			b = must(c.Plan.Marshal())
		}
		p, err := Parse(b)
		if err != nil {
			return
		}
		if again, err := Parse(must(p.Marshal())); err != nil || again.Digest() != p.Digest() {
			t.Fatalf("the plan changes when it is written again: %v", err)
		}
	})
}
