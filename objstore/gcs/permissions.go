package gcs

import "github.com/tierfs/tierfs/objstore"

// RightName implements objstore.RightNamer with the permissions of Google's roles.
func (s *Store) RightName(r objstore.Right) string {
	return map[objstore.Right]string{
		objstore.RightPut: "storage.objects.create", objstore.RightGet: "storage.objects.get",
		objstore.RightList: "storage.objects.list", objstore.RightDelete: "storage.objects.delete",
	}[r]
}
