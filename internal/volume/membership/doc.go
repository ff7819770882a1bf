// Package membership decides with which group a volume shares its objects, and keeps the volume in
// that group. It also makes the volume a guest in the other groups whose objects its attached
// segments reference. Package share has the protocol.
//
// # Lock order
//
// The package has no lock of its own. It calls the functions in [Options] with no lock held.
package membership
