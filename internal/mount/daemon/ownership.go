package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/admin"
)

// TakeOwnership implements admin.Claimer.
func (d *daemon) TakeOwnership(ctx context.Context, what admin.OwnRequest) error {
	switch name := d.volume.Identity().Name; {
	case what.Volume == "":
		return errors.New("the volume's name is missing")
	case what.Volume != name:
		return fmt.Errorf("the volume of this mount is %s, not %s; nothing was changed", name, what.Volume)
	}
	return d.background.TakeOwnership(ctx, what.Lost)
}
