package mountinfo

import "testing"

// Only a mount below a device's mount point is inside it, not one over it or beside it.
func TestInside(t *testing.T) {
	for what, tc := range map[string]struct {
		mounts []Mount
		want   bool
	}{
		"alone":           {[]Mount{{Device: "0:1", Point: "/"}, {Device: "0:9", Point: "/data"}}, false},
		"beside":          {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/database"}}, false},
		"over it":         {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/data"}}, false},
		"in it":           {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/data/in"}}, true},
		"itself in it":    {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:9", Point: "/data/in"}}, true},
		"at the root":     {[]Mount{{Device: "0:9", Point: "/"}, {Device: "0:1", Point: "/in"}}, true},
		"only in another": {[]Mount{{Device: "0:9", Point: "/data"}, {Device: "0:1", Point: "/other/in"}}, false},
	} {
		if got := inside(tc.mounts, "0:9"); got != tc.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}
