package bucket

import (
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// Registration is the registry entry of one incarnation of a partition.
type Registration struct {
	Prefix string      `json:"prefix"` // key prefix of the partition, including the incarnation
	Path   string      `json:"path"`   // of the directory when the incarnation was created
	Layout layout.Kind `json:"layout"`
	// Apart is set if the objects belong to another volume. This volume reads them, but never
	// deletes them.
	Apart bool `json:"apart,omitempty"`
	// Shared is the key prefix of the partition's shared objects; see [SharedKey]. It is empty if
	// no segment was ever shared.
	Shared string `json:"shared,omitempty"`
	// Shift is set if the incarnation's segments are attached: their objects belong to another
	// lineage, and are served rewritten. Such an incarnation never gets a new upload.
	Shift kafka.Shift `json:"shift,omitempty"`
	// SourceEnd is the offset before which the attach ended in the source's log, or 0 if that is unknown.
	SourceEnd uint64 `json:"source_end,omitempty"`
}

// Check returns an error if r cannot be the registry entry of the given incarnation.
func (r Registration) Check(incarnation string) error {
	if !strings.HasSuffix("/"+r.Prefix, "/"+incarnation) {
		return fmt.Errorf("unexpected prefix %q", r.Prefix)
	}
	if !r.Shift.Valid() {
		return fmt.Errorf("unexpected shift %d", r.Shift)
	}
	return nil
}

// PrefixOf returns the store prefix under which a volume made the registration. It returns false if
// the keys are those of a volume with another name.
func (r Registration) PrefixOf(volume string) (string, bool) {
	before, _, ok := strings.Cut("/"+r.Prefix, "/"+volume+"/")
	return strings.TrimPrefix(before, "/"), ok
}
