package kafka

import (
	"encoding/base64"
	"slices"
	"testing"
	"testing/fstest"
)

// firstBatch begins a snapshot of Kafka 4.4.0. Its only voter is node 7, with the directory voterDir.
const (
	firstBatch = "AAAAAAAAAAAAAACaAAAAAQJ56R9SACAAAAACAAABotLR14kAAAGi0tHXif//////////////////AAAAAyoAAAAIAAAAAxYAAAAAAaLS0ddo" +
		"AAAeAAACCAAAAAUKAAAAAQAAggEAAAQIAAAABm4AAAIAAAAHgAjlkjaYQxaJ/2pKXlE8DAILQ09OVFJPTExFUgoxMjcuMC4wLjFyCQAAAAABAAAAAA=="
	voterDir = "gAjlkjaYQxaJ_2pKXlE8DA"
)

func TestIsController(t *testing.T) {
	const (
		static  = `{"leaderId":1,"currentVoters":[{"voterId":1},{"voterId":7}],"data_version":0}`
		dynamic = `{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}`
	)
	snapshot, err := base64.StdEncoding.DecodeString(firstBatch)
	if err != nil {
		t.Fatal(err)
	}

	// A partition's record in a data batch can have the same bytes as a voter's entry.
	data := slices.Clone(snapshot)
	data[22] = 0
	notVoters := slices.Concat(snapshot[:8], []byte{0, 0, 0, 49}, snapshot[12:61], data)

	for name, c := range map[string]struct {
		state, node, dir string
		newest           []byte
		want             bool
	}{
		"no metadata log":                {"", "7", voterDir, nil, false},
		"static controller":              {static, "7", voterDir, nil, true},
		"static broker":                  {static, "8", voterDir, nil, false},
		"dynamic controller":             {dynamic, "7", voterDir, snapshot, true},
		"dynamic broker":                 {dynamic, "8", "Zmlyc3QtY2x1c3Rlci0wMQ", snapshot, false},
		"dynamic, without a snapshot":    {dynamic, "7", voterDir, nil, false},
		"dynamic, no longer a voter":     {dynamic, "7", voterDir, notVoters, false},
		"dynamic, a truncated snapshot":  {dynamic, "7", voterDir, snapshot[:40], false},
		"dynamic, without directory ids": {dynamic, "7", "", snapshot, false},
	} {
		dir := fstest.MapFS{"meta.properties": {Data: []byte("node.id=" + c.node + "\ndirectory.id=" + c.dir + "\n")}}
		if c.state != "" {
			dir[metadataLog+"/quorum-state"] = &fstest.MapFile{Data: []byte(c.state)}
		}
		if c.newest != nil {
			dir[metadataLog+"/00000000000000000000-0000000000.checkpoint"] = &fstest.MapFile{Data: snapshot}
			dir[metadataLog+"/00000000000000000022-0000000001.checkpoint"] = &fstest.MapFile{Data: c.newest}
		}

		if got, err := IsController(dir); got != c.want || err != nil {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}
