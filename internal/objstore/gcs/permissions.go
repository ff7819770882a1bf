package gcs

import "github.com/tierfs/tierfs/internal/objstore"

// PermissionName implements objstore.Service with the permissions of Google's roles.
func (s *Store) PermissionName(r objstore.Permission) string {
	return map[objstore.Permission]string{
		objstore.PermissionPut: "storage.objects.create", objstore.PermissionGet: "storage.objects.get",
		objstore.PermissionList: "storage.objects.list", objstore.PermissionDelete: "storage.objects.delete",
	}[r]
}
