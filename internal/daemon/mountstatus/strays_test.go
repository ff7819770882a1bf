package mountstatus

import "testing"

func TestDeletionOutlastsTheClusterState(t *testing.T) {
	var l strayLister
	for i, step := range []struct {
		reported map[string]bool
		want     bool
	}{
		{nil, false},
		{map[string]bool{"other": true}, false},
		{map[string]bool{"id": true}, true},
		{map[string]bool{"other": false}, true},
		{map[string]bool{"id": false}, false}, // the earlier report came from a broker that was behind
		{nil, false},
	} {
		if got := l.confirm(map[string]string{"t-0.1-stray": "id"}, step.reported)["id"]; got != step.want {
			t.Errorf("step %d: deleted is %v", i, got)
		}
	}
}
