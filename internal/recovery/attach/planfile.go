package attach

import (
	"errors"
	"fmt"
	"os"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// ReadPlan reads a plan, which a shell or an editor may have saved with a byte-order mark.
func ReadPlan(name string) (*attachplan.Plan, error) {
	content, err := human.ReadFile(name, human.MaxPlan)
	if err != nil {
		return nil, err
	}
	plan, err := attachplan.Parse([]byte(content))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return plan, nil
}

// WritePlan writes a plan to a new file. It overwrites no file, because a plan that is prepared
// somewhere is needed to finish it or to discard it. The file is private, because a plan has ACLs and
// settings.
func WritePlan(name string, plan *attachplan.Plan) error {
	content, err := plan.Marshal()
	if err != nil {
		return err
	}
	if len(content) > human.MaxPlan {
		return fmt.Errorf("--plan: %w: the limit is %d MiB; select fewer topics with --topic", human.ErrTooLarge, human.MaxPlan>>20)
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--plan: %w; name a new file", err)
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}
