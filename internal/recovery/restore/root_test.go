package restore

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

const broker = "#Sun version=1 cluster.id=C node.id=7"

// A controller that has lost its log must not vote under its old identity. meta.properties is
// restored only if the store shows, or the operator states, that the directory had no voter's log.
func TestMetaProperties(t *testing.T) {
	const meta = "cluster.id=C\nnode.id=7\nversion=1\n" // a file without a stored copy has sorted keys
	quorum := func(voter string) map[string][]byte {
		return map[string][]byte{metaFile: []byte(meta), bucket.QuorumFile: []byte(`{"leaderId":1,"currentVoters":[{"voterId":` + voter + `}],"data_version":0}`)}
	}
	for _, tc := range []struct {
		name       string
		files      map[string][]byte
		brokerOnly bool
		back       bool
		note       string
	}{
		{"voter", quorum(`7},{"voterId":8`), false, false, "metadata log of a controller"},
		{"all controllers may be lost", quorum(`7},{"voterId":8`), false, false, "renames every restored partition to -stray"},
		{"only voter", quorum("7"), false, false, "Do not format"},
		{"only voter", quorum("7"), false, false, "`tierfs attach --from STORE --cluster C "},
		{"dynamic quorum", map[string][]byte{metaFile: []byte(meta), bucket.QuorumFile: []byte(`{"leaderId":1,"data_version":1}`)}, false, false, "server.properties --no-initial-controllers`"},
		{"follows others", quorum("1"), false, true, ""},
		{"voters unknown", map[string][]byte{metaFile: []byte(meta), bucket.QuorumFile: []byte(`{"data_version":1}`)}, false, false, "cannot tell whether"},
		{"metadata log elsewhere", map[string][]byte{metaFile: []byte(meta)}, false, true, ""},
		{"no manifest", nil, false, false, "cannot tell whether"},
		{"no manifest, broker only", nil, true, true, ""},
	} {
		r := &run{Options: Options{BrokerOnly: tc.brokerOnly}, catalog: &catalog.Catalog{}, volume: &catalog.Volume{Files: tc.files}, journal: journal{Broker: broker}}
		got := r.metaProperties()
		if back := string(got) == meta; back != tc.back || !strings.Contains(strings.Join(r.result.Notes, " "), tc.note) || r.result.NoMetadata != (tc.name == "only voter") {
			t.Errorf("%s: %q, %q", tc.name, got, r.result.Notes)
		}
	}
}

// A broker that becomes leader with a shorter log makes the other replicas truncate their extra
// records. The restore names the partitions of which the broker was the only in-sync replica if it
// knows them, and otherwise explains how to find them. A clone never becomes leader.
func TestOnlyReplicas(t *testing.T) {
	j := journal{Broker: broker, Planned: map[string]planned{"t-0": {}, "t-1": {}}, Stopped: []string{"t-2"}}
	for _, tc := range []struct {
		name string
		as   string
		only map[string]string
		note string
	}{
		{"nothing is known", "", nil, "lists such partitions"},
		{"two partitions", "", map[string]string{"t-0": "7", "t-1": "8", "t-2": "7"}, "of t-0, t-2:"},
		{"others' partitions", "", map[string]string{"t-1": "8"}, "lists such partitions"},
		{"a clone", "clone", map[string]string{"t-0": "7"}, ""},
	} {
		r := &run{Options: Options{As: tc.as, OnlyInSync: tc.only}, journal: j}
		r.noteOnlyReplicas()
		if got := strings.Join(r.result.Notes, " "); !strings.Contains(got, tc.note) || (got == "") != (tc.note == "") {
			t.Errorf("%s: %q", tc.name, got)
		}
	}
}
