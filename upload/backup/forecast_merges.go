package backup

import "time"

// MergeReads returns how often the merges read each byte of a partition from the disk, at most. A
// byte is read once for each level that it reaches before its segment rolls or its piece is large.
// The moves out of sparse packs are not included; they read less than a seventh of what was uploaded.
func MergeReads(g Growth, interval time.Duration) (reads int) {
	pieceSize := g.Rate * interval.Seconds()
	roundsPerSegment := float64(g.RollInterval / interval)

	// The first piece of the levels 1, 2 and 3 has the records of 40, 820 and 11,480 rounds.
	for rounds := 1.0; rounds*pieceSize < largePiece; reads++ {
		level := float64(reads + 1)
		rounds *= (maxPieces + level) / level
		if rounds > roundsPerSegment {
			break
		}
	}
	return reads
}
