package storefmt

// ConfirmationPrefix begins the name of each object in a volume's [StateDir] with which its mount
// confirms an attach plan. The plan's id follows.
const ConfirmationPrefix = "attach-"

// ConfirmationKey returns the key of a volume's confirmation of an attach plan.
func ConfirmationKey(prefix, volume, planID string) string {
	return JoinKey(prefix, volume, stateDir, ConfirmationPrefix+planID)
}
