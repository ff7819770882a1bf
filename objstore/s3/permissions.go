package s3

import "github.com/tierfs/tierfs/objstore"

// RightName implements objstore.RightNamer with the IAM action names, which most other stores use
// in their policies too.
func (s *Store) RightName(r objstore.Right) string {
	return map[objstore.Right]string{
		objstore.RightPut: "s3:PutObject", objstore.RightGet: "s3:GetObject",
		objstore.RightList: "s3:ListBucket", objstore.RightDelete: "s3:DeleteObject",
	}[r]
}
