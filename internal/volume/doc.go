// Package volume has the state of one log directory: its segments, the durable steps that change
// them, and the ownership, deletion and read timeouts that go with them. Package segments is the
// core, and connects the parts.
package volume
