package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

func TestGCCluster(t *testing.T) {
	owner := bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true, Broker: "node.id=7 cluster.id=C"}
	const day = 24 * time.Hour
	for _, tc := range []struct {
		age    time.Duration
		args   string
		status int
		says   string
	}{
		{day, "--cluster C", 0, "kafka-1, node 7: last written 1 day ago; may be in use\nNOT ATTACHED, unless into another bucket, or over a week ago without a shared segment: gc deletes the records of these topics:\n  orders: 1 partition"},
		{day, "7", 1, `not found: no volume has the name "7", which is the node id of kafka-1`},
		{day, "--cluster C --yes", 2, "add --cluster-is-gone C"},
		{day, "--cluster C --yes --cluster-is-gone C", 0, "cluster C is deleted"},
		{30 * day, "--cluster C --yes", 0, "cluster C is deleted"},
		{time.Minute, "--cluster C --yes --cluster-is-gone C", 1, "kafka-1: the volume is in use"},
		{30 * day, "--cluster D --yes", 1, `the store has "C"`},
		{30 * day, "--cluster C --yes --cluster-is-gone D", 2, "use --cluster-is-gone C"},
		{30 * day, "--cluster C --yes --volume-is-gone kafka-1", 2, "use --cluster-is-gone"},
		{30 * day, "--cluster C --yes kafka-1", 2, "cannot be used with VOLUME"},
		{30 * day, "--cluster C --yes --earlier", 2, "--earlier"},
		{30 * day, "--cluster= --yes kafka-1", 2, "missing or empty"},
		{day, "--cluster-is-gone C --yes kafka-1", 2, "missing or empty"},
	} {
		store := storeWithVolume(t, "kafka-1", owner, tc.age)
		out, err := runHere(t, nil, append([]string{"gc", "--from", store}, strings.Fields(tc.args)...)...)
		if err != nil {
			out += err.Error()
		}
		if exitStatus(err) != tc.status || !strings.Contains(out, tc.says) || hasVolume(t, store, "kafka-1") == strings.Contains(tc.says, "is deleted") {
			t.Errorf("gc %s: exit status %d, %s", tc.args, exitStatus(err), out)
		}
	}
}
