package deletion

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestLastVolumeDeletesThePoints(t *testing.T) {
	for _, volumes := range [][]string{{"a"}, {"a", "b"}} {
		b := catalogtest.New(t)
		for node, name := range volumes {
			b.Replica(name, node, 0)
		}
		state := &clusterstate.State{Cluster: catalogtest.Cluster}
		err := errors.Join(
			clusterstate.Write(t.Context(), bucket.Plain(b), catalogtest.Prefix, "a", state),
			clusterstate.WritePoint(t.Context(), bucket.Plain(b), catalogtest.Prefix, "a", &clusterstate.Point{State: state, Ended: time.Now()}))
		if err != nil {
			t.Fatal(err)
		}
		c := NewCollector(Options{Store: bucket.Plain(b)})
		for _, left := range []string{"", bucket.JoinKey(catalogtest.Prefix, "a") + "/unknown"} {
			if left != "" {
				b.Object(left, []byte("x"), nil)
			}
			keys, unknown, err := c.FinalKeys(t.Context(), Drained{Prefix: catalogtest.Prefix, Name: "a", Epoch: 1})
			isPoint := func(key string) bool { return strings.Contains(key, bucket.PointsDir) }
			if err != nil || unknown != left || slices.ContainsFunc(keys, isPoint) != (len(volumes) == 1) {
				t.Errorf("volumes %v: %v, %q, %v", volumes, keys, unknown, err)
			}
		}
	}
}
