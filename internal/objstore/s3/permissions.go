package s3

import "github.com/tierfs/tierfs/internal/objstore"

// PermissionName implements objstore.Service with the IAM action names, which most other stores
// use in their policies too.
func (s *Store) PermissionName(r objstore.Permission) string {
	return map[objstore.Permission]string{
		objstore.PermissionPut: "s3:PutObject", objstore.PermissionGet: "s3:GetObject",
		objstore.PermissionList: "s3:ListBucket", objstore.PermissionDelete: "s3:DeleteObject",
	}[r]
}
