package catalog

import "fmt"

// NoVolumesError returns the error of a command that has found no volume in the store at location.
func NoVolumesError(location, prefix string) error {
	return fmt.Errorf("%s has no volume under the prefix %q; check the bucket and the prefix, which are in the URL unless `--store-prefix` sets the prefix; "+
		"if its objects were deleted, see docs/reference/recipes.md#deleted-objects", location, prefix)
}
