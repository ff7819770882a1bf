package mountinfo

import "strings"

// Inside reports whether another file system is mounted below a mount of device, in any mount
// namespace. A container can have such mounts without this process seeing them.
func Inside(device string) (found bool, err error) {
	err = eachNamespace(func(n namespace) bool {
		found = inside(n.mounts, device)
		return !found
	})
	return found, err
}

func inside(mounts []Mount, device string) bool {
	for _, m := range mounts {
		if m.Device != device {
			continue
		}
		for _, other := range mounts {
			if strings.HasPrefix(other.Point, strings.TrimSuffix(m.Point, "/")+"/") && other.Point != m.Point {
				return true
			}
		}
	}
	return false
}
