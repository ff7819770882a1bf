package backing

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
)

// FuzzParseUpload checks that every name that ParseUpload accepts is the name that UploadFile
// writes for the result.
func FuzzParseUpload(f *testing.F) {
	f.Add("101112131415161718191a1b1c1d1e1f-00000000000000000042-0123456789abcdef")
	f.Add("101112131415161718191a1b1c1d1e1f-99999999999999999999-0123456789abcdef")
	f.Add("101112131415161718191a1b1c1d1e1f-42-0123456789abcdef")
	f.Add("--")
	f.Fuzz(func(t *testing.T, name string) {
		if rec, err := ParseUpload(name); err == nil && UploadFile(rec) != name {
			t.Errorf("%q was read as %q", name, UploadFile(rec))
		}
	})
}

// FuzzState feeds arbitrary content to the parsers of all state files.
func FuzzState(f *testing.F) {
	f.Add([]byte(`{"id":"00112233445566778899aabbccddeeff","name":"kafka-1"}`))
	f.Add([]byte(`{"epoch":7,"nonce":"n","claimed":true,"ours":["n"]}`))
	f.Add([]byte(`{"mode":493,"uid":1,"gid":1}`))
	f.Add([]byte(`{"prefix":"p/t-0/i","path":"t-0","layout":"kafka"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, into := range []any{&Identity{}, &Epoch{}, &RootAttr{}, &bucket.Registration{}, &PartitionState{}} {
			if parseJSON("f", b, into) == nil && !json.Valid(b) {
				t.Errorf("%q was taken for a %T", b, into)
			}
		}
		var id Identity
		if parseJSON(VolumeFile, b, &id) == nil && id.Valid() && (len(id.ID) != 32 || id.Name == "" || strings.Contains(id.Name, "/")) {
			t.Errorf("%q is no identity", b)
		}
	})
}

// FuzzOwner checks that an owner object is either rejected or survives a round trip.
func FuzzOwner(f *testing.F) {
	f.Add([]byte(`{"volume":"v","instance":"i","epoch":3,"nonce":"n","broker":"b"}`))
	f.Add([]byte(`{"epoch":-1}`))
	f.Add([]byte(`{"volume":"v"} {}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		rec, err := bucket.ParseOwner(b)
		if err != nil {
			return
		}
		encoded, err := json.Marshal(rec)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := bucket.ParseOwner(encoded); err != nil || again != rec {
			t.Errorf("%+v came back as %+v, %v", rec, again, err)
		}
	})
}
