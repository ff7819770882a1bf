package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/human"
)

func TestLargeFilesAreRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "large")
	must(t, os.WriteFile(file, nil, 0o600))
	must(t, os.Truncate(file, human.MaxPlan+1))
	store := "fs:" + t.TempDir()
	for _, test := range []struct{ args, env, limit string }{
		{"topics --from STORE --config FILE", "", "4 MiB"},
		{"topics --from STORE", "TIERFS_STORE_S3_SECRET_KEY_FILE=" + file, "4 MiB"},
		{"serve --from STORE --listen 127.0.0.1:0 --users FILE", "", "4 MiB"},
		{"attach --plan FILE --execute", "", "256 MiB"},
	} {
		var out strings.Builder
		p := program{stdout: &out, stderr: &out, environ: strings.Fields(test.env)}
		err := p.run(t.Context(), strings.Fields(strings.NewReplacer("STORE", store, "FILE", file).Replace(test.args)))
		if err == nil || !strings.Contains(err.Error(), file+": the file is too large: the limit is "+test.limit) {
			t.Errorf("%s: %v", test.args, err)
		}
	}
}

func TestControlCharactersInCSV(t *testing.T) {
	const id, escape = catalogtest.TopicID, "a\x1b[2J"
	b := catalogtest.New(t)
	b.Replica("a", 1, time.Hour).PutManifests()
	state := &clusterstate.State{Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: id, Partitions: 1}}}
	for _, name := range []string{escape, "b\nc", "d"} {
		state.Groups = append(state.Groups, clusterstate.Group{Name: name, Offsets: []clusterstate.Offset{{TopicID: id, Offset: 9}}})
	}
	must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", state))

	var file, stderr strings.Builder
	p := program{stdout: &file, stderr: &stderr}
	err := p.run(t.Context(), append([]string{"offsets", "--csv"}, directoryStore(t, b)...))
	if file.String() != escape+",orders,0,9\nd,orders,0,9\n" || exitStatus(err) != 1 || !strings.Contains(stderr.String(), `"b\nc" is left out`) {
		t.Errorf("the file has %q, with the warnings %q and %v", &file, &stderr, err)
	}

	rows, problems := report.CSVRows([]topicreport.GroupOffset{{Group: escape}, {Group: escape, Partition: 1}, {Group: "d"}}, true)
	if len(rows) != 3 || rows[0].Group != `"a\x1b[2J"` || rows[2].Group != "d" || len(problems) != 1 {
		t.Errorf("a terminal gets %+v, with the warnings %q", rows, problems)
	}
}

func TestControlCharactersInMessages(t *testing.T) {
	const message = "a\x1b]0;title\a\u009b2J\x9b"
	var out strings.Builder
	p := program{stderr: &out}
	p.warn(message)
	if got := out.String() + human.OneLine(errors.New(message)); strings.ContainsAny(got, "\x1b\a\u009b") || strings.Contains(got, "\x9b") {
		t.Errorf("the terminal gets %q", got)
	}
}
